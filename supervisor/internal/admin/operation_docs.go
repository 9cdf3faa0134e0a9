package admin

// operationGroup is a tag of the OpenAPI document with the operations that have it.
type operationGroup struct {
	tag, description string
	operations       []operationDoc
}

// operationDoc describes one operation for users. The OpenAPI document adds the required roles from package access.
type operationDoc struct{ id, summary, description string }

// operationGroups documents every operation, in the order of docs/reference/admin-api.md. It is read-only.
var operationGroups = []operationGroup{
	{"Configuration", "Tenants, projects, providers, routes, policies and all other objects are " +
		"created and changed by applying manifests.", []operationDoc{
		{"apply", "Apply manifests atomically",
			"Creates or updates all objects, or none if one is invalid, and responds when every node enforces the change. Applying " +
				"the same objects again changes nothing. With dry_run, it only returns the plan."},
		{"list-objects", "List objects",
			"Returns the manifests that the caller may see, without credentials. They are valid input for apply."},
		{"delete-object", "Delete an object",
			"Returns the plan of the deletion. Fails if another object or an API key that is not revoked refers to the object."},
		{"sealing-key", "Get the sealing key",
			"Returns the public key with which the CLI and Terraform encrypt credentials before they send them. Other clients send " +
				"credential.value instead."},
	}},
	{"API keys", "API keys authenticate requests to the inference API. Only their hashes are stored.", []operationDoc{
		{"create-key", "Create an API key", "The key, or a one-time link to it, is shown only in this response."},
		{"list-keys", "List API keys", "Returns active, expired and revoked keys with their last use, but without their secrets."},
		{"rotate-key", "Rotate an API key",
			"Creates a successor with the same restrictions. The old key stays valid for overlap_seconds."},
		{"key-rotations", "List rotations in progress",
			"Returns the rotated and imported keys that are still valid, and whether they are in use."},
		{"suspend-key", "Suspend an API key", "All nodes reject the key until it is resumed."},
		{"resume-key", "Resume an API key", "All nodes accept the suspended key again."},
		{"revoke-key", "Revoke an API key", "All nodes reject the key before the response is sent. This cannot be undone."},
		{"revoke-keys", "Revoke API keys in bulk", "Revokes the keys of a user or a service account. With dry_run, it only lists them."},
		{"unwrap-key", "Redeem a one-time key link",
			"Exchanges the token of the link for the API key. The token works once and is the only credential needed."},
		{"list-orphans", "List unused and ownerless items",
			"Finds API keys, service accounts and tenants that are unused or have no valid owner, or everything that one user owns."},
		{"pass-launch", "Record a passed launch check",
			"Allows long-lived API keys in those environments of the project that require the launch check."},
	}},
	{"Tenants", "The runtime state of tenants. To create or change a tenant, apply its manifest.", []operationDoc{
		{"list-tenants", "List tenants", "Returns the node and the state of each tenant, sorted by name."},
		{"show-worker", "Get a tenant's worker status", "Returns the state, memory and sandbox layers of the worker without starting it."},
		{"suspend-tenant", "Suspend a tenant", "Rejects all requests of the tenant and stops its worker. Its keys and data are kept."},
		{"resume-tenant", "Resume a tenant", "Serves the requests of a suspended tenant again."},
		{"renew-log", "Reset a tenant's journal",
			"Discards a lost or damaged journal, including the request log, and starts an empty one."},
	}},
	{"Tenant deletion", "Export, legal hold and certified erasure of the data of a tenant.", []operationDoc{
		{"erase-tenant", "Erase a tenant",
			"Revokes the tenant's API keys and starts erasing its data, or returns the erasure that is in progress."},
		{"show-erasure", "Get the erasure status", "Returns how much data the tenant has and the progress of its erasure."},
		{"cancel-erasure", "Cancel an erasure", "Works only until the erasure starts to destroy data. API keys stay revoked."},
		{"list-erasures", "List erasures", "Returns running and finished erasures."},
		{"hold-tenant", "Place or release a legal hold",
			"A tenant under legal hold cannot be erased, and log retention deletes none of its requests."},
		{"export-tenant", "Export a tenant's data", "Downloads a tar archive that is encrypted to an age public key."},
		{"confirm-export", "Confirm an export", "Confirms that the archive for which an erasure waits was downloaded completely."},
		{"show-certificate", "Get the erasure certificate", "Returns the signed certificate that the tenant's data was destroyed."},
	}},
	{"Usage and limits", "Reports on requests, tokens and cost, and the state of rate limits and budgets.", []operationDoc{
		{"usage-report", "Get a usage report", "Sums requests, tokens and cost, grouped by the given dimensions."},
		{"usage-explain", "Explain a change in cost", "Lists the causes of the difference to the previous period, largest first."},
		{"usage-digest", "Get the daily usage report", "Returns the report that an AlertRule can send to the tenant's owner."},
		{"limits", "List rate limits and budgets",
			"Returns the limits that apply to a tenant's requests with their use, closest to exhaustion first."},
		{"overview", "Get today's spending", "Compares today's spending with yesterday's and with the daily budgets."},
		{"latency", "Get latency percentiles", "Returns the median and the 99th percentile of recent requests."},
		{"watch-activity", "Stream live activity", "Sends the request rates, usage and limits of the busiest tenants every two seconds."},
	}},
	{"Billing", "Prices, signed monthly statements and receipts.", []operationDoc{
		{"list-available-models", "List available models",
			"Returns the model names that clients can call, with providers, context windows, capabilities and effective prices."},
		{"list-effective-prices", "List effective prices",
			"Returns the current and future prices of models, each with its source: a price book, the catalog, or a free provider."},
		{"list-prices", "List price book versions", "Returns the versions of the price books, newest first."},
		{"list-statements", "List statements", "Returns the closed months of each tenant."},
		{"get-statement", "Get a statement", "Returns a tenant's signed statement for one month, which can be verified offline."},
		{"get-receipt", "Get a receipt", "Returns the receipt of a request with the proof that the signed log includes it."},
		{"correct-charge", "Correct a charge", "Adds a charge or a refund for one day. It appears on the current month's statement."},
	}},
	{"Alerts", "Alerts about unusual usage and nearly exhausted budgets.", []operationDoc{
		{"list-alerts", "List alerts", "Returns the alerts of the last 40 days, newest first."},
		{"ack-alert", "Acknowledge an alert", "Also lifts the limits that the alert imposed."},
		{"test-alert-rule", "Test an alert rule", "Sends a test message to the destination of an AlertRule."},
	}},
	{"Request log", "A tenant's request log is readable only by its members and by users to " +
		"whom its owner has granted access.", []operationDoc{
		{"logs", "Search a tenant's request log",
			"Streams the matching requests, newest first, optionally with their prompts and responses."},
		{"list-requests", "List requests across tenants", "Returns requests newest first, without users, costs and content."},
		{"follow-requests", "Follow requests across tenants",
			"Streams recent requests, oldest first, and then new ones, without users, costs and content."},
		{"create-grant", "Grant access to the request log", "Lets a user read the tenant's request log for a limited time."},
		{"list-grants", "List grants", "Returns the tenant's active and expired grants."},
		{"revoke-grant", "Revoke a grant", "Ends a grant before it expires."},
	}},
	{"Audit log", "The tamper-evident record of who did what. The platform and each tenant have their own audit log.", []operationDoc{
		{"audit", "Search an audit log", "Streams the matching records, newest first. The default is the platform's audit log."},
		{"verify-audit", "Verify audit logs",
			"Checks this node's replica against its hash chain and signed checkpoints. The default is all audit logs."},
		{"export-audit", "Export an audit log",
			"Streams all records with their checkpoints, for offline verification. The default is the platform's audit log."},
		{"audit-key", "Get the verification key", "Returns the public key that verifies checkpoints, exports and statements."},
	}},
	{"Authentication", "Single sign-on (SSO) and the identity of the caller.", []operationDoc{
		{"sign-in", "List identity providers", "Returns the OIDC settings that a client needs to sign in."},
		{"whoami", "Get the current identity", "Returns the caller's identity, roles and permitted operations."},
		{"console-link", "Create a console sign-in link", "The link signs one browser in to this node's console as the caller."},
	}},
	{"Cluster", "Nodes, Raft membership and leadership.", []operationDoc{
		{"status", "Get the node status", "Returns the version and health of the node that responds."},
		{"cluster-status", "Get the cluster status",
			"Returns the members, the leader, the failure tolerance and the placement of tenants."},
		{"create-join-token", "Create a join token", "One node can join the cluster with the token."},
		{"drain-node", "Drain a node", "Starts or stops moving the node's tenants to other nodes."},
		{"transfer-leadership", "Transfer leadership", "Makes another voter the Raft leader."},
		{"remove-node", "Remove a node", "Removes the node from the cluster permanently."},
	}},
	{"Backup and restore", "Snapshots of the replicated state, key shares and the cluster key.", []operationDoc{
		{"save-snapshot", "Download a snapshot", "The snapshot has the replicated state, but neither the cluster key nor the key shares."},
		{"drill-snapshot", "Test a restore", "Reports the effects that restoring the snapshot would have, and changes nothing."},
		{"restore-snapshot", "Restore a snapshot", "Replaces the state of all members."},
		{"save-shares", "Download the key shares", "Returns the tenants' key shares as an encrypted escrow file."},
		{"restore-shares", "Restore key shares", "Sends key shares from an escrow file to the members."},
		{"rekey-cluster", "Rotate the cluster key", "Encrypts every stored secret again with the first key in the nodes' key files."},
	}},
	{"GPUs and hosted models", "GPU slices, model weights and the model servers that run on them.", []operationDoc{
		{"list-gpus", "List GPUs", "Returns the hardware that the nodes offer to model servers, and its allocations."},
		{"list-slices", "List slice claims", "Returns the state and the placement of each SliceClaim."},
		{"plan-slices", "Plan slice claims", "Reports where claims would fit and which slices would have to move, and changes nothing."},
		{"list-models", "List hosted models", "Returns the status of a tenant's model servers."},
		{"model-output", "Get a model server's output", "Returns the recent output of a hosted model's servers."},
		{"upload-weights", "Upload a weights file", "Stores one file of a model, unless this node already has it."},
	}},
	{"Plugins", "Provider adapters that run in their own processes.", []operationDoc{
		{"add-plugin", "Upload a plugin", "Stores the binary and registers it by its SHA-256 digest."},
		{"list-plugins", "List plugins", "Returns the name, digest and size of each registered plugin."},
		{"remove-plugin", "Remove a plugin", "Fails if a provider uses the plugin."},
	}},
}

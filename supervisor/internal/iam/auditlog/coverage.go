package auditlog

import "slices"

// Control describes how Bulkhead meets one item of a compliance standard.
type Control struct {
	Standard       string   `json:"standard"`
	Item           string   `json:"item"`
	Requirement    string   `json:"asks"`              // summary of the item
	Implementation string   `json:"met"`               // how the item is met, including what the operator has to do
	Actions        []string `json:"actions,omitempty"` // actions of the events that serve as evidence
	Tests          []string `json:"tests"`             // names of test functions in this repository
}

// Coverage returns the controls from which docs/about/compliance.md is generated. A test checks that their actions and
// tests exist. Only an assessor can determine whether an organization complies with a standard.
func Coverage() []Control { return slices.Clone(complianceControls) }

const (
	standardPCI               = "PCI DSS 4.0.1"
	standardISO               = "ISO/IEC 27001:2022"
	standardNIST              = "NIST SP 800-53 r5"
	standardAIContentLabeling = "Labels of generated content: EU 2024/1689 (AI Act), China's measures of 2025"
)

// Groups of audit event actions that several compliance controls refer to.
var (
	auditLogReadActions     = []string{"audit", "verify-audit", "export-audit", "audit-key"}
	credentialChangeActions = []string{
		"create-key", "rotate-key", "revoke-key", "revoke-keys", "unwrap-key", "create-grant", "revoke-grant", "create-join-token",
	}
	configChangeActions = []string{"apply", "delete-object", "add-plugin", "remove-plugin", "remove-node"}
	adminActions        = []string{
		"apply", "delete-object", "suspend-tenant", "resume-tenant",
		"drain-node", "transfer-leadership", "save-snapshot", "restore-snapshot",
	}
	logCorruptionActions = []string{ActionDamaged, ActionRepaired}
)

var complianceControls = []Control{
	{
		Standard:       standardPCI,
		Item:           "10.2.1.1",
		Requirement:    "individual access to sensitive data",
		Implementation: "every read of a tenant's request log is recorded in that tenant's audit log, with the reason and the filter",
		Actions:        []string{"logs"},
		Tests:          []string{"TestSignedInUsersAreLimitedByTheirRoles", "TestAuditEventIsCommittedByTheTimeRecordReturns"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.2.1.2",
		Requirement:    "actions of administrators",
		Implementation: "an intent is recorded before each change, and the outcome after it",
		Actions:        adminActions,
		Tests:          []string{"TestEveryOperationIsAuthorizedAndAudited", "TestAuditEventIsCommittedByTheTimeRecordReturns"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.2.1.3",
		Requirement:    "access to audit logs",
		Implementation: "reading, verifying and exporting an audit log are themselves recorded",
		Actions:        auditLogReadActions,
		Tests:          []string{"TestAuditLogAccessIsItselfAudited"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.2.1.4",
		Requirement:    "invalid access attempts",
		Implementation: "failed authentications are counted per address and minute; each denial of an authenticated caller is an event",
		Actions:        []string{ActionRefused},
		Tests:          []string{"TestAuthFailuresAreCountedPerSourceAndMinute", "TestNumberOfAuditEventsForAuthFailuresIsBounded"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.2.1.5",
		Requirement:    "changes to credentials",
		Implementation: "changes to keys, one-time links, grants and join tokens are recorded",
		Actions:        credentialChangeActions,
		Tests:          []string{"TestEveryOperationIsAuthorizedAndAudited"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.2.1.6",
		Requirement:    "start, stop and pause of logging",
		Implementation: "each node records its start and stop; a node that cannot record refuses audited operations",
		Actions:        []string{ActionStart, ActionStop},
		Tests:          []string{"TestRecordingAnAuditEventFailsIfTheArchiveDirectoryIsMissing"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.2.1.7",
		Requirement:    "creation and deletion of system objects",
		Implementation: "the event contains the object before and after the change",
		Actions:        configChangeActions,
		Tests:          []string{"TestEveryOperationIsAuthorizedAndAudited"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.2.2",
		Requirement:    "user, event, time, result, origin and object",
		Implementation: "every record has the fields actor, action, at, result, address and object",
		Tests:          []string{"TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.3.1",
		Requirement:    "read access limited by need",
		Implementation: "roles grant access per tenant; only the owner of the files and directories can read them",
		Actions:        auditLogReadActions,
		Tests:          []string{"TestEveryOperationIsAuthorizedAndAudited", "TestAuditArchiveFilePermissionsAllowOnlyTheFileOwner"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.3.2",
		Requirement:    "no modification by individuals",
		Implementation: "no operation changes a record; the hash chain reveals changes to a file",
		Tests:          []string{"TestAuditLogVerificationReportsTheFirstDamagedRecord", "TestTamperedAuditExportIsRejected"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.3.3",
		Requirement:    "prompt copy to another system",
		Implementation: "a quorum commits each event before the action; every node keeps a copy",
		Tests: []string{
			"TestAuditRecordsStayInRaftStateUntilTheirArchiveFileIsReplicated",
			"TestDamagedAuditArchiveFileIsFetchedAgainFromAnotherNode",
		},
	},
	{
		Standard:       standardPCI,
		Item:           "10.3.4",
		Requirement:    "change detection",
		Implementation: "a hash chain, a Merkle tree and signed checkpoints are verified at every start and every day",
		Actions:        logCorruptionActions,
		Tests:          []string{"TestAuditLogVerificationReportsTheFirstDamagedRecord", "TestTamperedAuditExportIsRejected"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.5.1",
		Requirement:    "retention for 12 months, with 3 months immediately available",
		Implementation: "no record is deleted; the operator provides the disk space",
		Tests:          []string{"TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.6.1-3",
		Requirement:    "synchronized time",
		Implementation: "the cluster assigns timestamps, which never decrease; the operator runs NTP",
		Tests:          []string{"TestAuditRecordTimestampsNeverDecrease"},
	},
	{
		Standard:       standardPCI,
		Item:           "10.7.2-3",
		Requirement:    "detection of and response to logging failures",
		Implementation: "requests fail with 503 audit_unavailable; metrics and events report damage and repair",
		Actions:        logCorruptionActions,
		Tests: []string{
			"TestRecordingAnAuditEventFailsIfTheArchiveDirectoryIsMissing",
			"TestAuditStoreRefusesNewRecordsWhileTooManyAwaitArchiving",
			"TestDamagedAuditArchiveFileIsFetchedAgainFromAnotherNode",
		},
	},
	{
		Standard:       standardISO,
		Item:           "A.8.10",
		Requirement:    "deletion of information",
		Implementation: "each step of an erasure is an event; the tenant's audit log is kept",
		Actions:        []string{ActionErased, ActionRestored},
		Tests:          []string{"TestErasureLeavesNoTenantDataOnDisk"},
	},
	{
		Standard:       standardISO,
		Item:           "A.8.15",
		Requirement:    "production, protection and analysis of logs",
		Implementation: "see PCI DSS 10.2 and 10.3",
		Actions:        auditLogReadActions,
		Tests: []string{
			"TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery",
			"TestAuditLogVerificationReportsTheFirstDamagedRecord",
			"TestTamperedAuditExportIsRejected",
		},
	},
	{
		Standard:       standardISO,
		Item:           "A.8.17",
		Requirement:    "clock synchronization",
		Implementation: "see PCI DSS 10.6",
		Tests:          []string{"TestAuditRecordTimestampsNeverDecrease"},
	},
	{
		Standard:    standardNIST,
		Item:        "AU-2",
		Requirement: "events to log",
		Implementation: "every operation of the admin API is recorded, except health, metrics, node and cluster " +
			"status, whoami and sign-in",
		Actions: adminActions,
		Tests:   []string{"TestEveryOperationIsAuthorizedAndAudited", "TestComplianceControlsCiteOnlyExistingAuditActionsAndTestFunctions"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-3",
		Requirement:    "content of records",
		Implementation: "every record has the type of event, time, node, source, outcome and identity",
		Tests:          []string{"TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-4",
		Requirement:    "storage capacity",
		Implementation: "a node that cannot store records refuses new events instead of dropping old ones",
		Tests: []string{
			"TestRecordingAnAuditEventFailsIfTheArchiveDirectoryIsMissing",
			"TestAuditStoreRefusesNewRecordsWhileTooManyAwaitArchiving",
		},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-5",
		Requirement:    "response to failures",
		Implementation: "an operation fails within five seconds if it cannot be recorded",
		Actions:        logCorruptionActions,
		Tests: []string{
			"TestRecordingAnAuditEventReturnsWithinTheTimeout",
			"TestRecordingAnAuditEventFailsIfTheArchiveDirectoryIsMissing",
		},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-6",
		Requirement:    "review, analysis and reporting",
		Implementation: "bulkhead audit filters records and prints one JSON object per line",
		Actions:        auditLogReadActions,
		Tests:          []string{"TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-7",
		Requirement:    "reduction and report generation",
		Implementation: "filters never change the stored records",
		Actions:        []string{"audit"},
		Tests:          []string{"TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-8",
		Requirement:    "time stamps",
		Implementation: "timestamps are UTC milliseconds and never decrease within a log",
		Tests:          []string{"TestAuditRecordTimestampsNeverDecrease"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-9(2)",
		Requirement:    "storage on other systems",
		Implementation: "every node keeps a copy and repairs it from the other nodes",
		Tests:          []string{"TestDamagedAuditArchiveFileIsFetchedAgainFromAnotherNode"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-9(3)",
		Requirement:    "cryptographic protection",
		Implementation: "see PCI DSS 10.3.4",
		Actions:        logCorruptionActions,
		Tests: []string{
			"TestAuditRecordsStayInRaftStateUntilTheirArchiveFileIsReplicated",
			"TestAuditLogVerificationReportsTheFirstDamagedRecord",
			"TestTamperedAuditExportIsRejected",
		},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-10",
		Requirement:    "non-repudiation",
		Implementation: "exports can be verified offline with the public key",
		Actions:        []string{"export-audit"},
		Tests:          []string{"TestTamperedAuditExportIsRejected"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-11",
		Requirement:    "retention",
		Implementation: "see PCI DSS 10.5.1",
		Tests:          []string{"TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery"},
	},
	{
		Standard:       standardNIST,
		Item:           "AU-12",
		Requirement:    "record generation",
		Implementation: "concurrent events share a commit, but each is acknowledged separately",
		Tests:          []string{"TestConcurrentAuditEventsAreCommittedInBatches", "TestInvalidAuditEventDoesNotFailOtherEventsInItsBatch"},
	},
	{
		Standard:    standardAIContentLabeling,
		Item:        "50(2), EU",
		Requirement: "machine-readable marking of generated content",
		Implementation: "a Policy's labels add the header x-bulkhead-ai-generated; the signed receipt has the " +
			"model, time and instructions version",
		Tests: []string{"TestConfiguredSystemPromptsPrecedeClientMessagesAndAreNamedInUsageRecord"},
	},
	{
		Standard:       standardAIContentLabeling,
		Item:           "50(4), EU",
		Requirement:    "visible disclosure of generated text",
		Implementation: "a Policy's labels add a line at the end of each text",
		Tests:          []string{"TestAIGeneratedNoticeIsAppendedOnceToProseButNotToJSONOrToolCalls"},
	},
	{
		Standard:       standardAIContentLabeling,
		Item:           "4 and 5, China",
		Requirement:    "explicit and implicit labels",
		Implementation: "see 50(4) and 50(2); files that models generate are not labeled",
		Tests: []string{
			"TestConfiguredSystemPromptsPrecedeClientMessagesAndAreNamedInUsageRecord",
			"TestAIGeneratedNoticeIsAppendedOnceToProseButNotToJSONOrToolCalls",
		},
	},
}

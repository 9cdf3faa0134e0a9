components:
  schemas:
    Activity:
      additionalProperties: false
      properties:
        at:
          format: date-time
          type: string
        more:
          description: Number of tenants that were omitted.
          format: int64
          type: integer
        tenants:
          description: Tenants with requests since the first frame come first, and then those with the highest cost.
          items:
            $ref: "#/components/schemas/TenantActivity"
          type:
            - array
            - "null"
      required:
        - at
        - tenants
        - more
      type: object
    Actor:
      additionalProperties: false
      properties:
        address:
          type: string
        issuer:
          type: string
        method:
          type: string
        name:
          type: string
        role:
          type: string
        subject:
          type: string
      required:
        - method
      type: object
    Alert:
      additionalProperties: false
      properties:
        at:
          format: date-time
          type: string
        ends_at:
          description: End of the tenant's day, when the imposed limits expire.
          format: date-time
          type: string
        id:
          type: string
        limits:
          $ref: "#/components/schemas/Limits"
          description: Limits that the alert imposed on the tenant.
        rule:
          type: string
        seen_by:
          type: string
        seen_reason:
          type: string
        subject:
          description: The tenant, project or key whose usage caused the alert.
          type: string
        tenant:
          type: string
        text:
          type: string
        unsent:
          description: AlertRules whose destinations have not accepted the notification yet.
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - tenant
        - id
        - rule
        - subject
        - text
        - at
        - ends_at
      type: object
    AlertRule:
      additionalProperties: false
      properties:
        action:
          description: "notify only sends the alert. throttle applies limits to the tenant until the end of its day. suspend rejects all requests until then. bulkhead alerts ack ends both. Default: notify."
          type: string
        allow_private:
          description: Allow loopback and private addresses.
          type: boolean
        credential:
          $ref: "#/components/schemas/Credential"
          description: Credential for the destination.
        format:
          description: "webhook (Standard Webhooks), slack, alertmanager or mail. Default: nothing is sent."
          type: string
        from:
          description: Sender address for mail.
          type: string
        limits:
          $ref: "#/components/schemas/Limits"
          description: Limits that the action throttle applies.
        percent:
          description: "Percentage of a budget from which alerts are sent: 50, 80, 95 or 100. Default: 50."
          format: int64
          type: integer
        quiet:
          description: Quiet hours in the tenant's time zone, such as 20:00-07:00. Alerts raised during them are sent afterwards.
          type: string
        rules:
          description: "Names of the rules whose alerts are sent, as listed by bulkhead alerts. digest is the daily report. Default: all."
          items:
            type: string
          type:
            - array
            - "null"
        to:
          description: "Recipients for mail. Default: the tenant's owner."
          items:
            type: string
          type:
            - array
            - "null"
        url:
          description: An http or https URL, or an smtp URL for mail.
          type: string
      type: object
    AlertRuleManifest:
      additionalProperties: false
      description: Sends alerts about unusual usage and nearly exhausted limits. Without `tenant`, it covers all tenants.
      properties:
        kind:
          enum:
            - AlertRule
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/AlertRule"
      required:
        - kind
        - metadata
        - spec
      type: object
    Allocation:
      additionalProperties: false
      properties:
        claim:
          type: string
        cpu_milli:
          format: int64
          type: integer
        exclusive:
          type: boolean
        gpu:
          type: string
        id:
          format: int64
          type: integer
        memory_bytes:
          format: int64
          type: integer
        profile:
          type: string
        size:
          format: int64
          type: integer
        start:
          format: int64
          type: integer
        tenant:
          type: string
      required:
        - tenant
        - claim
        - cpu_milli
        - memory_bytes
      type: object
    Applied:
      additionalProperties: false
      properties:
        changes:
          items:
            $ref: "#/components/schemas/Change"
          type:
            - array
            - "null"
        created:
          items:
            $ref: "#/components/schemas/Ref"
          type:
            - array
            - "null"
        dry_run:
          type: boolean
        effects:
          description: Side effects of the plan, such as keys that expire and callable models that lose their price.
          items:
            type: string
          type:
            - array
            - "null"
        plan_digest:
          description: Identifies the plan. Only set in a dry run.
          type: string
        pruned:
          items:
            $ref: "#/components/schemas/Ref"
          type:
            - array
            - "null"
        unchanged:
          items:
            $ref: "#/components/schemas/Ref"
          type:
            - array
            - "null"
        updated:
          items:
            $ref: "#/components/schemas/Ref"
          type:
            - array
            - "null"
        warnings:
          description: Valid settings that are probably mistakes, such as a limit that can never apply.
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - dry_run
        - created
        - updated
        - unchanged
        - pruned
      type: object
    Apply:
      additionalProperties: false
      properties:
        dry_run:
          description: Only return the plan.
          type: boolean
        dry_run_if_destructive:
          description: Only return the plan if it would delete objects, expire keys or remove a price that is in use.
          type: boolean
        objects:
          description: The manifests to apply.
          items:
            discriminator:
              mapping:
                AlertRule: "#/components/schemas/AlertRuleManifest"
                Instructions: "#/components/schemas/InstructionsManifest"
                Model: "#/components/schemas/ModelManifest"
                Plugin: "#/components/schemas/PluginManifest"
                Policy: "#/components/schemas/PolicyManifest"
                PriceBook: "#/components/schemas/PriceBookManifest"
                Project: "#/components/schemas/ProjectManifest"
                Provider: "#/components/schemas/ProviderManifest"
                Route: "#/components/schemas/RouteManifest"
                ServiceAccount: "#/components/schemas/ServiceAccountManifest"
                SliceClaim: "#/components/schemas/SliceClaimManifest"
                Tenant: "#/components/schemas/TenantManifest"
                Weights: "#/components/schemas/WeightsManifest"
              propertyName: kind
            oneOf:
              - $ref: "#/components/schemas/TenantManifest"
              - $ref: "#/components/schemas/PluginManifest"
              - $ref: "#/components/schemas/ProviderManifest"
              - $ref: "#/components/schemas/WeightsManifest"
              - $ref: "#/components/schemas/SliceClaimManifest"
              - $ref: "#/components/schemas/ModelManifest"
              - $ref: "#/components/schemas/RouteManifest"
              - $ref: "#/components/schemas/ProjectManifest"
              - $ref: "#/components/schemas/ServiceAccountManifest"
              - $ref: "#/components/schemas/PriceBookManifest"
              - $ref: "#/components/schemas/PolicyManifest"
              - $ref: "#/components/schemas/InstructionsManifest"
              - $ref: "#/components/schemas/AlertRuleManifest"
            properties:
              kind:
                enum:
                  - Tenant
                  - Plugin
                  - Provider
                  - Weights
                  - SliceClaim
                  - Model
                  - Route
                  - Project
                  - ServiceAccount
                  - PriceBook
                  - Policy
                  - Instructions
                  - AlertRule
                type: string
            type: object
          type:
            - array
            - "null"
        plan_digest:
          description: Apply only if the plan is still that of the dry run that returned this digest.
          maxLength: 64
          type: string
        prune:
          description: Delete all existing objects that are not listed, except plugins and weights. For a tenant owner, only objects of the tenants in the request are deleted.
          type: boolean
      required:
        - objects
      type: object
    AuditKey:
      additionalProperties: false
      properties:
        key:
          description: "Verifier key for signed notes: NAME+HASH+BASE64."
          type: string
      required:
        - key
      type: object
    AvailableModel:
      additionalProperties: false
      properties:
        cache_read:
          description: Price per million cached input tokens.
          type: string
        capabilities:
          description: "Known capabilities: tools, images, reasoning, pdf, audio and video."
          items:
            type: string
          type:
            - array
            - "null"
        context:
          description: Context window in tokens. Omitted if unknown.
          format: int64
          type: integer
        input:
          description: Price per million input tokens.
          type: string
        max_output:
          description: Maximum output tokens per response. Omitted if unknown.
          format: int64
          type: integer
        model:
          description: The name that clients send, or the pattern of a wildcard route.
          type: string
        note:
          description: The catalog's remark on the price.
          type: string
        output:
          description: Price per million output tokens.
          type: string
        price_source:
          description: A price book version, catalog@DATE, free, unpriced or by model.
          type: string
        provider:
          description: Name of the provider or hosted model that serves it.
          type: string
        type:
          description: chat, embedding, image or transcription. Omitted if unknown.
          type: string
        unit_prices:
          additionalProperties:
            type: string
          description: Prices of units other than tokens, such as audio_seconds.
          type: object
        upstream_model:
          description: The provider's name for the model.
          type: string
      required:
        - model
        - provider
        - upstream_model
        - price_source
      type: object
    AvailableModels:
      additionalProperties: false
      properties:
        currency:
          description: ISO 4217 code of all prices.
          type: string
        models:
          description: Sorted by model, with one entry for each target of a route.
          items:
            $ref: "#/components/schemas/AvailableModel"
          type:
            - array
            - "null"
      required:
        - currency
        - models
      type: object
    BeginErasure:
      additionalProperties: false
      properties:
        accept_loss:
          description: Continue after 30 seconds if the last receipts cannot be committed because the tenant's worker does not start. Also applies to an erasure in progress.
          type: boolean
        not_before:
          description: Retain the data until this time.
          format: date-time
          type: string
        plan_digest:
          description: Start the erasure only if the erasure status still has this digest.
          maxLength: 64
          type: string
        recipient:
          description: An age public key (age1...). If set, nothing is destroyed before an archive encrypted to it has been downloaded.
          maxLength: 256
          type: string
      type: object
    Certificate:
      additionalProperties: false
      properties:
        certificate:
          description: "A signed note: text followed by its signature."
          type: string
        key:
          description: Verifier key. Before trusting it, compare it with a copy that you obtained earlier.
          type: string
        tenant:
          type: string
      required:
        - tenant
        - certificate
        - key
      type: object
    Change:
      additionalProperties: false
      properties:
        field:
          type: string
        new:
          type: string
        note:
          type: string
        old:
          type: string
        ref:
          $ref: "#/components/schemas/Ref"
      required:
        - ref
        - field
      type: object
    ChargeCorrection:
      additionalProperties: false
      properties:
        bound:
          description: Maximum total of all corrections of kind unknown for this model and day.
          readOnly: true
          type: string
        by:
          readOnly: true
          type: string
        cost:
          description: Decimal amount added to the tenant's charge; a negative amount is a refund.
          type: string
        currency:
          maxLength: 16
          minLength: 1
          type: string
        day:
          description: Day of the usage.
          format: date
          type: string
        evidence:
          description: SHA-256 of the supporting document, such as the provider's usage file.
          pattern: ^[0-9a-f]{64}$
          type: string
        kind:
          description: The kind unknown settles attempts whose charge was unknown, up to their upper bound.
          enum:
            - unknown
            - price
            - refund
          type: string
        provider:
          maxLength: 63
          type: string
        reason:
          readOnly: true
          type: string
        tenant:
          maxLength: 63
          type: string
        upstream_model:
          description: The provider's name for the model.
          maxLength: 256
          type: string
      required:
        - tenant
        - day
        - provider
        - upstream_model
        - kind
        - cost
        - currency
        - evidence
      type: object
    ClosedMonth:
      additionalProperties: false
      properties:
        bytes:
          description: Size of the month's archive file, which every node stores.
          format: int64
          type: integer
        month:
          description: YYYY-MM in the tenant's time zone.
          type: string
        moved:
          description: False while nodes are still fetching the archive file and the usage is also in the replicated state.
          type: boolean
        tenant:
          type: string
      required:
        - tenant
        - month
        - bytes
        - moved
      type: object
    ClusterStatus:
      additionalProperties: false
      properties:
        failure_tolerance:
          format: int64
          type: integer
        id:
          description: Cluster ID.
          type: string
        index:
          description: Raft index of the last committed command.
          format: int64
          minimum: 0
          type: integer
        leader:
          description: ID of the leader. Empty while there is none.
          type: string
        level:
          description: Active feature level, which the builds of all members support.
          format: int32
          minimum: 0
          type: integer
        node:
          description: ID of the node that responded.
          type: string
        nodes:
          description: Sorted by ID.
          items:
            $ref: "#/components/schemas/NodeStatus"
          type:
            - array
            - "null"
        term:
          format: int64
          minimum: 0
          type: integer
        unassigned:
          items:
            $ref: "#/components/schemas/Unassigned"
          type:
            - array
            - "null"
        under_replicated:
          description: Number of journals and files that have fewer valid replicas than they should. Until it is 0, losing a node may lose data.
          format: int64
          type: integer
      required:
        - id
        - node
        - leader
        - term
        - index
        - level
        - failure_tolerance
        - under_replicated
        - nodes
      type: object
    CompletedStep:
      additionalProperties: false
      properties:
        at:
          format: date-time
          type: string
        step:
          type: string
      required:
        - step
        - at
      type: object
    ConfirmExport:
      additionalProperties: false
      properties:
        sha256:
          description: Hex-encoded SHA-256 of the encrypted archive.
          pattern: ^[0-9a-f]{64}$
          type: string
      required:
        - sha256
      type: object
    ConsoleLink:
      additionalProperties: false
      properties:
        expires_at:
          format: date-time
          type: string
        link:
          description: Path on the admin port. The secret is in the fragment, which browsers do not send to proxies.
          type: string
      required:
        - link
        - expires_at
      type: object
    CostDriver:
      additionalProperties: false
      properties:
        cause:
          description: The cause in words, such as longer responses.
          type: string
        cost:
          description: The change in cost, as a decimal. The drivers of a currency add up to the total difference.
          type: string
        currency:
          type: string
        model:
          description: The model concerned. For a change of models, the model that gained the most requests.
          type: string
        project:
          type: string
        tenant:
          type: string
      required:
        - cause
        - tenant
        - project
        - model
        - cost
        - currency
      type: object
    CreateGrant:
      additionalProperties: false
      properties:
        envs:
          description: "Names of the environments whose requests may be read. Default: all environments."
          items:
            type: string
          maxItems: 16
          type:
            - array
            - "null"
        expires_in:
          description: Lifetime in seconds, at most 30 days.
          format: int64
          maximum: 2592000
          minimum: 1
          type: integer
        reason:
          description: Purpose of the grant.
          maxLength: 512
          minLength: 1
          type: string
        scope:
          default: logs
          enum:
            - logs
          type: string
        to:
          description: Email address of the grantee, or the word token for the holder of the admin token.
          maxLength: 254
          minLength: 1
          type: string
      required:
        - to
        - reason
        - expires_in
      type: object
    CreateJoinToken:
      additionalProperties: false
      properties:
        expires_in:
          description: "Lifetime in seconds. Default: one hour."
          format: int64
          maximum: 604800
          minimum: 1
          type: integer
      type: object
    CreateKey:
      additionalProperties: false
      properties:
        display:
          description: "With hash: the text by which users recognize the key, such as its last four characters."
          maxLength: 16
          type: string
        endpoints:
          description: "Allowed endpoints, such as chat/completions. Default: all."
          items:
            type: string
          type:
            - array
            - "null"
        env:
          description: Name of an environment of the project. Personal keys are not allowed in the class prod.
          type: string
        expires_at:
          description: "Default: the longest lifetime that policies allow, or never. For a personal key: in 8 hours."
          format: date-time
          type: string
        hash:
          description: SHA-256 of an existing key from another gateway. That key is imported instead of generating one, and expires within 90 days.
          pattern: ^[0-9a-f]{64}$
          type: string
        label:
          description: Free text that describes the key.
          maxLength: 128
          type: string
        limits:
          $ref: "#/components/schemas/Limits"
          description: Limits for this key only. Those of its project, environment and service account also apply.
        models:
          description: "Allowed models. Default: all that the environment allows."
          items:
            type: string
          type:
            - array
            - "null"
        owner:
          description: "Email address. Default: the service account's owner or, for a personal key, the signed-in user."
          type: string
        personal:
          description: Whether the key belongs to a user instead of a service.
          type: boolean
        project:
          type: string
        service:
          description: "Name of the service that uses the key. Default: that of the service account."
          maxLength: 128
          type: string
        service_account:
          type: string
        sources:
          description: "Addresses and CIDRs from which the key may be used. Default: all."
          items:
            type: string
          maxItems: 64
          type:
            - array
            - "null"
        tenant:
          type: string
        wrap_seconds:
          description: Return a one-time link with this lifetime instead of the key itself.
          format: int64
          maximum: 604800
          minimum: 60
          type: integer
      required:
        - tenant
        - project
        - env
        - service_account
      type: object
    Credential:
      additionalProperties: false
      properties:
        sealed:
          contentEncoding: base64
          description: "Instead of value: the secret as encrypted by the CLI or the Terraform provider."
          type: string
          writeOnly: true
        value:
          description: The secret in plain text. It is accepted only over HTTPS or from localhost.
          type: string
          writeOnly: true
      type: object
    Digest:
      additionalProperties: false
      properties:
        text:
          type: string
      required:
        - text
      type: object
    Drain:
      additionalProperties: false
      properties:
        off:
          description: Stop draining, so that tenants can be placed on the node again.
          type: boolean
      type: object
    EffectivePrice:
      additionalProperties: false
      properties:
        above:
          description: The price applies to prompts with more tokens than this.
          format: int64
          type: integer
        amounts:
          additionalProperties:
            type: string
          description: Decimal amounts by usage class, per million tokens or per other unit. Omitted classes have the defaults of a PriceBook.
          type: object
        from:
          description: Start of the price's validity.
          format: date-time
          type: string
        model:
          description: The provider's name for the model, or * for all other models of a free provider.
          type: string
        provider:
          type: string
        source:
          description: The price version that receipts name, such as default@3, catalog@2026-12-01 or free.
          type: string
        tenant:
          description: Owner of the provider. Omitted for the platform.
          type: string
        tier:
          description: Service tier. Omitted for the standard tier.
          type: string
        until:
          description: End of the price's validity (exclusive).
          format: date-time
          type: string
      required:
        - provider
        - model
        - amounts
        - source
      type: object
    EffectivePrices:
      additionalProperties: false
      properties:
        currency:
          description: The billing currency.
          type: string
        prices:
          items:
            $ref: "#/components/schemas/EffectivePrice"
          type:
            - array
            - "null"
      required:
        - currency
        - prices
      type: object
    Environment:
      additionalProperties: false
      properties:
        class:
          description: prod, test or sandbox. The class determines the environment's defaults, the roles that may use it and the platform policies that apply. Required unless the environment is named prod, test or sandbox. A name has the same class in all projects of a tenant.
          type: string
        content_retention:
          description: "Number of days, such as 7d, after which prompts and responses are deleted from the request log. Default: together with the request."
          type: string
        launch:
          description: If set to required, new keys must expire within ten minutes until the project has passed bulkhead doctor --launch.
          type: string
        limits:
          $ref: "#/components/schemas/Limits"
          description: Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited.
        log:
          description: "full or usage. With usage, the request log omits the user, the feature and the client's address. Default: usage in the class sandbox, otherwise full."
          type: string
        log_content:
          description: "Whether the request log stores prompts and responses: none, masked (without personal data) or full. Default: none."
          type: string
        log_retention:
          description: "Number of days, such as 90d, after which a request is deleted from the request log. Default: when the journal is full."
          type: string
        max_key_life:
          description: Maximum lifetime of an API key, such as 720h.
          type: string
        models:
          description: "Allowed models. Default: every model that is available to the tenant."
          items:
            type: string
          type:
            - array
            - "null"
        personal_keys:
          description: "Whether personal API keys and the SSO tokens of users are accepted. Personal API keys can never be created in the class prod. Default: false in the class prod, otherwise true."
          type: boolean
        required_tags:
          description: "Additional tags that every request must have: owner, cost_center, service, feature or user. The class sandbox always requires owner, and the other classes also require cost_center and service."
          items:
            type: string
          type:
            - array
            - "null"
        trace_content:
          description: Adds prompts and responses to traces if the request log stores them masked. Everyone with access to the operator's traces can read them.
          type: boolean
      type: object
    Erasure:
      additionalProperties: false
      properties:
        by:
          type: string
        confirmed:
          description: Nodes that have completed their part of a step.
          items:
            $ref: "#/components/schemas/StepConfirmation"
          type:
            - array
            - "null"
        export_sha256:
          description: Hex-encoded SHA-256 of the archive that was downloaded.
          type: string
        finished_at:
          format: date-time
          type: string
        id:
          type: string
        keys_revoked:
          format: int64
          type: integer
        not_before:
          format: date-time
          type: string
        passed:
          description: Completed steps.
          items:
            $ref: "#/components/schemas/CompletedStep"
          type:
            - array
            - "null"
        reason:
          type: string
        recipient:
          type: string
        started_at:
          format: date-time
          type: string
        step:
          description: "Current step: drain, export, retain, shred, forget, snapshots, certify or done."
          type: string
        step_at:
          description: Start of the current step.
          format: date-time
          type: string
        tenant:
          type: string
        waiting:
          description: The condition that the current step is waiting for.
          type: string
      required:
        - id
        - tenant
        - reason
        - by
        - step
        - started_at
        - step_at
        - keys_revoked
      type: object
    ErasureExtent:
      additionalProperties: false
      properties:
        audit_events:
          description: Number of records in the tenant's audit log. They are kept.
          format: int64
          minimum: 0
          type: integer
        keys:
          description: Number of API keys that are not revoked.
          format: int64
          type: integer
        nodes:
          description: IDs of the nodes that must destroy their part of the data.
          items:
            type: string
          type:
            - array
            - "null"
        objects:
          description: Number of objects of the desired state, including the tenant itself.
          format: int64
          type: integer
        requests:
          description: Number of request log records that are committed to the ledger.
          format: int64
          minimum: 0
          type: integer
        usage_rows:
          description: Number of usage rows in the ledger. They are kept.
          format: int64
          type: integer
      required:
        - keys
        - objects
        - requests
        - audit_events
        - usage_rows
        - nodes
      type: object
    ErasureStatus:
      additionalProperties: false
      properties:
        erasure:
          $ref: "#/components/schemas/Erasure"
          description: The most recent erasure.
        exists:
          description: False once the tenant has been erased.
          type: boolean
        extent:
          $ref: "#/components/schemas/ErasureExtent"
        hold:
          description: Reason for the legal hold, if there is one.
          type: string
        plan_digest:
          description: Identifies the tenant's current objects and unrevoked keys.
          type: string
        tenant:
          type: string
      required:
        - tenant
        - exists
        - extent
      type: object
    Erasures:
      additionalProperties: false
      properties:
        erasures:
          items:
            $ref: "#/components/schemas/Erasure"
          type:
            - array
            - "null"
      required:
        - erasures
      type: object
    ErrorDetail:
      additionalProperties: false
      properties:
        location:
          description: Where the error occurred, e.g. 'body.items[3].tags' or 'path.thing-id'
          type: string
        message:
          description: Error message text
          type: string
        value:
          description: The value at the given location
      type: object
    ErrorModel:
      additionalProperties: false
      properties:
        code:
          description: Machine-readable error code, if there is one.
          type: string
        detail:
          description: A human-readable explanation specific to this occurrence of the problem.
          examples:
            - Property foo is required but is missing.
          type: string
        errors:
          description: Optional list of individual error details
          items:
            $ref: "#/components/schemas/ErrorDetail"
          type:
            - array
            - "null"
        instance:
          description: A URI reference that identifies the specific occurrence of the problem.
          examples:
            - https://example.com/error-log/abc123
          format: uri
          type: string
        status:
          description: HTTP status code
          examples:
            - 400
          format: int64
          type: integer
        title:
          description: A short, human-readable summary of the problem type. This value should not change between occurrences of the error.
          examples:
            - Bad Request
          type: string
        type:
          default: about:blank
          description: A URI reference to human-readable documentation for the error.
          examples:
            - https://example.com/errors/example
          format: uri
          type: string
      type: object
    ExternalCheck:
      additionalProperties: false
      properties:
        model:
          description: "Model that is sent to the provider and priced. Default: omni-moderation-latest."
          type: string
        on_failure:
          description: "Behavior if the check fails or times out: closed rejects the request with 503, and open admits it. Default: closed."
          type: string
        provider:
          description: Provider that receives POST /moderations with the masked text as input. The request is rejected if any result is flagged.
          type: string
        timeout:
          description: "Timeout of the whole check. Default: 2s."
          type: string
      required:
        - provider
      type: object
    FailedAttempt:
      additionalProperties: false
      properties:
        code:
          description: error code of the failure
          type: string
        latency_ms:
          description: milliseconds from the start of the attempt to its failure
          format: int64
          type: integer
        provider:
          type: string
        provider_error:
          description: the provider's status and error message, redacted
          type: string
        start_ms:
          description: milliseconds from the arrival of the request to the start of the attempt
          format: int64
          type: integer
        upstream_model:
          type: string
      required:
        - provider
        - upstream_model
        - code
        - start_ms
        - latency_ms
      type: object
    Finding:
      additionalProperties: false
      properties:
        from:
          format: int64
          minimum: 0
          type: integer
        to:
          format: int64
          minimum: 0
          type: integer
        why:
          type: string
      required:
        - from
        - to
        - why
      type: object
    FreeSlices:
      additionalProperties: false
      properties:
        count:
          description: Number of slices that still fit if no slice of another profile is allocated.
          format: int64
          type: integer
        profile:
          description: MIG profile, or whole for the unpartitioned GPU.
          type: string
      required:
        - profile
        - count
      type: object
    GPUHardware:
      additionalProperties: false
      properties:
        bus:
          type: string
        compute:
          format: int64
          type: integer
        fault:
          type: string
        free:
          items:
            $ref: "#/components/schemas/FreeSlices"
          type:
            - array
            - "null"
        instances:
          items:
            $ref: "#/components/schemas/Instance"
          type:
            - array
            - "null"
        memory:
          format: int64
          type: integer
        memory_bytes:
          format: int64
          type: integer
        mig:
          type: boolean
        minor:
          format: int64
          type: integer
        model:
          type: string
        profiles:
          items:
            $ref: "#/components/schemas/Profile"
          type:
            - array
            - "null"
        uuid:
          type: string
      required:
        - free
        - uuid
        - model
        - minor
        - memory_bytes
        - mig
      type: object
    Grant:
      additionalProperties: false
      properties:
        by:
          type: string
        created_at:
          format: date-time
          type: string
        envs:
          items:
            type: string
          type:
            - array
            - "null"
        expires_at:
          format: date-time
          type: string
        id:
          type: string
        live:
          type: boolean
        reason:
          type: string
        scope:
          type: string
        tenant:
          type: string
        to:
          type: string
      required:
        - id
        - tenant
        - to
        - scope
        - reason
        - by
        - created_at
        - expires_at
        - live
      type: object
    Grants:
      additionalProperties: false
      properties:
        grants:
          items:
            $ref: "#/components/schemas/Grant"
          type:
            - array
            - "null"
      required:
        - grants
      type: object
    Hardware:
      additionalProperties: false
      properties:
        nodes:
          description: Sorted by ID. Nodes that offer nothing are omitted.
          items:
            $ref: "#/components/schemas/NodeHardware"
          type:
            - array
            - "null"
      required:
        - nodes
      type: object
    HoldTenant:
      additionalProperties: false
      properties:
        hold:
          description: True places the hold, false releases it.
          type: boolean
      required:
        - hold
      type: object
    HostedModel:
      additionalProperties: false
      properties:
        model:
          type: string
        node:
          type: string
        reason:
          description: Explains the state.
          type: string
        requests:
          description: Number of requests in progress.
          format: int64
          type: integer
        since:
          format: date-time
          type: string
        state:
          description: One of asleep, starting, loading, ready, stopping and failed.
          type: string
        waiting:
          description: Number of requests that are waiting for the server.
          format: int64
          type: integer
      required:
        - model
        - node
        - state
        - since
        - requests
        - waiting
      type: object
    HostedModels:
      additionalProperties: false
      properties:
        models:
          items:
            $ref: "#/components/schemas/HostedModel"
          type:
            - array
            - "null"
        output:
          description: The last 64 KiB of output from the servers of one model.
          type: string
      required:
        - models
      type: object
    Idle:
      additionalProperties: false
      properties:
        release_after:
          description: Idle time after which the slice is released too. It is then no longer billed, and other claims can use it.
          type: string
        sleep_after:
          description: Idle time after which the server is stopped. It keeps its slice.
          type: string
      type: object
    Instance:
      additionalProperties: false
      properties:
        devices:
          items:
            type: string
          type:
            - array
            - "null"
        id:
          format: int64
          type: integer
        size:
          format: int64
          type: integer
        start:
          format: int64
          type: integer
        uuid:
          type: string
      required:
        - id
        - start
        - size
      type: object
    Instructions:
      additionalProperties: false
      properties:
        environments:
          description: "Names of the environments whose requests receive the text. prod, test and sandbox select every environment of that class. Default: all."
          items:
            type: string
          type:
            - array
            - "null"
        terms:
          additionalProperties:
            type: string
          description: "Preferred terminology: maps a common word to the word that the model should use instead."
          type: object
        text:
          description: The system prompt. {{tenant}}, {{project}}, {{environment}}, {{service}} and {{owner}} are replaced with the values of the request's API key.
          type: string
        version:
          description: Version number that is logged with every request that received the text. Increase it when the text changes.
          format: int64
          type: integer
      required:
        - version
        - text
      type: object
    InstructionsManifest:
      additionalProperties: false
      description: A system prompt that is put before the messages of a project's requests. For a whole tenant or the platform, use `instructions` in a Policy.
      properties:
        kind:
          enum:
            - Instructions
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Instructions"
      required:
        - kind
        - metadata
        - spec
      type: object
    JoinToken:
      additionalProperties: false
      properties:
        expires_at:
          format: date-time
          type: string
        id:
          type: string
        token:
          type: string
      required:
        - id
        - token
        - expires_at
      type: object
    Key:
      additionalProperties: false
      properties:
        created_at:
          format: date-time
          type: string
        created_by:
          type: string
        display:
          description: Prefix and last four characters of the key.
          type: string
        endpoints:
          items:
            type: string
          type:
            - array
            - "null"
        env:
          type: string
        expires_at:
          format: date-time
          type: string
        foreign:
          description: Whether the key was imported from another gateway.
          type: boolean
        id:
          type: string
        label:
          type: string
        last_used:
          description: Start of its newest request in the ledger. Absent if there is none.
          format: date-time
          type: string
        limits:
          $ref: "#/components/schemas/Limits"
          description: Limits for this key only.
        models:
          items:
            type: string
          type:
            - array
            - "null"
        owner:
          type: string
        personal:
          type: boolean
        predecessor:
          type: string
        project:
          type: string
        requests:
          description: Number of its requests in the ledger.
          format: int64
          type: integer
        revoked_at:
          format: date-time
          type: string
        service:
          type: string
        service_account:
          type: string
        sources:
          description: CIDRs from which the key may be used. Empty means anywhere.
          items:
            type: string
          type:
            - array
            - "null"
        successor:
          description: The key that replaced it in a rotation.
          type: string
        suspended:
          description: Whether the key is rejected until it is resumed.
          type: boolean
        tenant:
          type: string
      required:
        - id
        - display
        - tenant
        - project
        - env
        - service_account
        - owner
        - created_at
        - requests
      type: object
    KeyCreated:
      additionalProperties: false
      properties:
        expires_at:
          description: Expiry of the link.
          format: date-time
          type: string
        id:
          type: string
        key:
          type: string
        key_expires_at:
          format: date-time
          type: string
        link:
          description: Path on the admin port. The token is in the fragment, which clients do not send to servers or proxies.
          type: string
        link_token:
          description: Secret that can be exchanged for the key once.
          type: string
      required:
        - id
      type: object
    Keys:
      additionalProperties: false
      properties:
        keys:
          items:
            $ref: "#/components/schemas/Key"
          type:
            - array
            - "null"
      required:
        - keys
      type: object
    Labels:
      additionalProperties: false
      properties:
        header:
          description: "Adds the header x-bulkhead-ai-generated: true to responses."
          type: boolean
        text:
          description: Line that is appended to text responses. It is never added to JSON output or tool calls.
          type: string
      type: object
    Latency:
      additionalProperties: false
      properties:
        p50_ms:
          format: int64
          type: integer
        p99_ms:
          format: int64
          type: integer
        requests:
          description: Sample size. The sample is the newest 1,000 requests served in the last 15 minutes for the 16 most recently active tenants.
          format: int64
          type: integer
        silent:
          description: Tenants that are missing from the sample because their workers did not respond.
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - requests
        - p50_ms
        - p99_ms
      type: object
    Launch:
      additionalProperties: false
      properties:
        project:
          type: string
        tenant:
          type: string
      required:
        - tenant
        - project
      type: object
    Layer:
      additionalProperties: false
      properties:
        detail:
          type: string
        name:
          type: string
        on:
          type: boolean
      required:
        - name
        - on
      type: object
    LimitStatus:
      additionalProperties: false
      properties:
        held:
          description: amount reserved by running requests; the unused part is released when they finish
          type: string
        left:
          description: amount that is neither used nor reserved
          type: string
        level:
          description: "kind of object that has the limit: tenant, project, environment, service account, key or policy"
          type: string
        limit:
          description: limited quantity, such as cost per day
          type: string
        max:
          description: value of the limit, as a decimal string
          type: string
        name:
          description: name of that object
          type: string
        resets_at:
          description: when the usage returns to zero; absent for concurrency limits
          format: date-time
          type: string
        share:
          description: fraction of the limit that is used or reserved, from 0 to 1
          format: double
          type: number
        used:
          description: amount used by finished requests
          type: string
      required:
        - level
        - name
        - limit
        - max
        - used
        - held
        - left
        - share
      type: object
    Limits:
      additionalProperties: false
      properties:
        burst:
          description: Number of requests that may be admitted at once above the steady rate. Requires requests_per_minute.
          format: int64
          type: integer
        concurrency:
          description: Maximum number of requests in flight.
          format: int64
          type: integer
        daily:
          $ref: "#/components/schemas/Window"
          description: Limits per calendar day in the tenant's time zone.
        monthly:
          $ref: "#/components/schemas/Window"
          description: Limits per calendar month in the tenant's time zone.
        requests_per_minute:
          description: Maximum number of requests in any 60-second window.
          format: int64
          type: integer
        tokens_per_minute:
          description: Maximum number of tokens in any 60-second window.
          format: int64
          type: integer
      type: object
    LogLine:
      additionalProperties: false
      properties:
        asked:
          description: model named in a refused request
          type: string
        attempts:
          format: int64
          type: integer
        cache_read_tokens:
          description: Included in input_tokens.
          format: int64
          type: integer
        cache_write_tokens:
          description: Included in input_tokens.
          format: int64
          type: integer
        changed:
          description: space-separated request fields that were changed or removed for the provider; includes prompt if the provider truncated it
          type: string
        check_of:
          description: the request for which this external check was made
          type: string
        clamped:
          description: Maximum output tokens that the gateway imposed, or 0 if it imposed none.
          format: int64
          type: integer
        client:
          description: IP address of the client
          type: string
        code:
          description: Error code, if the request was not served.
          type: string
        content:
          description: journal record of the logged prompt, if the environment logs content
          format: int64
          minimum: 0
          type: integer
        cost:
          description: Decimal amount.
          type: string
        currency:
          type: string
        day:
          description: Billing day in the tenant's time zone.
          type: string
        endpoint:
          type: string
        env:
          type: string
        epoch:
          description: Generation of the worker that settled the request.
          format: int64
          minimum: 0
          type: integer
        estimated:
          description: Whether the gateway estimated some of the tokens and cost because the provider did not report them.
          type: boolean
        feature:
          type: string
        first_ms:
          description: Time from arrival to the first byte of the response, or 0 if there was none.
          format: int64
          type: integer
        found:
          description: Values that masking detected in the request and, if enabled, in the response, as space-separated DETECTOR:COUNT.
          type: string
        input_tokens:
          format: int64
          type: integer
        instructions:
          description: Space-separated NAME@VERSION of the Instructions and policies whose text was sent to the model. A policy's version is a prefix of the SHA-256 of its text.
          type: string
        key_id:
          type: string
        key_owner:
          type: string
        latency_ms:
          format: int64
          type: integer
        limit:
          description: limit that refused the request, as described to the client
          type: string
        model:
          type: string
        outcome:
          type: string
        output_tokens:
          format: int64
          type: integer
        overrun:
          description: the provider reported more usage than was reserved
          type: boolean
        passed_over:
          description: space-separated PROVIDER/MODEL of preferred targets that were skipped because of earlier failures
          type: string
        price_book:
          description: Version of the price book, as NAME@GENERATION.
          type: string
        project:
          type: string
        prompt:
          description: logged request text, if the query asked for content
          type: string
        provider:
          type: string
        provider_error:
          description: the provider's status and error message, with secrets and request content redacted
          type: string
        queue_ms:
          format: int64
          type: integer
        reason:
          description: why the request failed, as written to the node's log
          type: string
        reasoning_tokens:
          description: Included in output_tokens.
          format: int64
          type: integer
        replay_of:
          description: ID of the request whose stored response was replayed; that request was charged
          type: string
        reply:
          description: logged response text, if the query asked for content
          type: string
        request_id:
          type: string
        retry:
          description: retry count that the client reported; 1 is its second try
          format: int64
          type: integer
        score:
          description: latest score from POST /v1/feedback, from -1 to 1
          format: double
          type: number
        scored:
          description: number of scores that the request has received
          format: int64
          type: integer
        seq:
          description: Sequence number in the tenant's log, for the parameter before.
          format: int64
          minimum: 0
          type: integer
        service_account:
          type: string
        settled_at:
          format: date-time
          type: string
        started_at:
          description: Always has three fractional digits, so that it sorts as text.
          format: date-time
          type: string
        status:
          description: HTTP status. 499 means that the client disconnected.
          format: int64
          type: integer
        stream:
          type: boolean
        suspect:
          description: Whether some of the provider's usage was implausible and is omitted.
          type: boolean
        tenant:
          type: string
        trace:
          description: trace ID from the client's traceparent header (W3C Trace Context)
          type: string
        tried:
          description: attempts before the last one, oldest first
          items:
            $ref: "#/components/schemas/FailedAttempt"
          type:
            - array
            - "null"
        unchecked:
          description: an external check returned no verdict, and its policy allowed the request
          type: boolean
        unknown:
          description: Whether the provider's charge is unknown. If so, cost is 0 and upper_bound is its maximum.
          type: boolean
        unlogged:
          description: the environment logs content, but the journal had no space for this request's
          type: boolean
        unpriced:
          description: Whether the model has no price. If so, cost is 0.
          type: boolean
        upper_bound:
          description: Decimal amount. Only set if unknown is true.
          type: string
        upstream_model:
          type: string
        usage:
          additionalProperties:
            format: int64
            type: integer
          description: Usage reported by the provider, in disjoint classes that each have a price.
          type: object
        user:
          type: string
      required:
        - request_id
        - tenant
        - project
        - env
        - service_account
        - key_id
        - key_owner
        - user
        - feature
        - endpoint
        - model
        - provider
        - status
        - outcome
        - code
        - attempts
        - input_tokens
        - output_tokens
        - cost
        - currency
        - latency_ms
        - queue_ms
        - started_at
        - epoch
        - seq
        - upstream_model
        - cache_read_tokens
        - cache_write_tokens
        - reasoning_tokens
        - estimated
        - suspect
        - unknown
        - upper_bound
        - unpriced
        - price_book
        - first_ms
        - stream
        - clamped
        - settled_at
        - day
      type: object
    LogReport:
      additionalProperties: false
      properties:
        checkpoints:
          format: int64
          type: integer
        findings:
          items:
            $ref: "#/components/schemas/Finding"
          type:
            - array
            - "null"
        log:
          type: string
        ok:
          type: boolean
        records:
          format: int64
          minimum: 0
          type: integer
        root:
          type: string
        signed:
          format: int64
          minimum: 0
          type: integer
      required:
        - log
        - ok
        - records
        - root
        - checkpoints
        - signed
      type: object
    Markup:
      additionalProperties: false
      properties:
        monthly:
          description: Flat decimal amount for each month with usage.
          type: string
        name:
          description: Name shown on statements, such as platform-fee.
          type: string
        percent:
          description: Decimal percentage of each cost center's usage cost. The result is rounded half up to two decimal places.
          type: string
        tenants:
          description: Limits the markup to these tenants.
          items:
            type: string
          type:
            - array
            - "null"
        tier:
          description: "Limits the markup to tenants of this tier: standard or dedicated."
          type: string
      required:
        - name
      type: object
    Masking:
      additionalProperties: false
      properties:
        action:
          description: "flag only counts the detected values. mask replaces them before the request leaves the worker and restores them in the response. route sends the request only to providers with hosting: own. block rejects the request. Default: mask."
          type: string
        detectors:
          description: Any of card, iban, email, phone, ip, iin (Kazakhstan), national_id (25 other countries), passport, secret (API keys and tokens) and injection (heuristics for prompt injection; see docs/guides/guardrails.md).
          items:
            type: string
          type:
            - array
            - "null"
        message:
          description: "Error message for a blocked request or response. Default: a message that names the type of the detected value."
          type: string
        patterns:
          additionalProperties:
            type: string
          description: Regular expressions (RE2), keyed by the name that appears in their placeholders.
          type: object
        profile:
          description: "Predefined set of detectors: pci (payment cards, secrets), gdpr (data that identifies a person) or kz-data-law (IIN and BIN, passports, phone numbers, email addresses, payment cards, bank accounts)."
          type: string
        responses:
          description: "Action for values that appear in a response but not in its request: flag, mask or block. Default: responses are not scanned."
          type: string
        words:
          description: Words and names to detect. Case is ignored.
          items:
            type: string
          type:
            - array
            - "null"
      type: object
    Metadata:
      additionalProperties: false
      properties:
        name:
          description: Name of the object.
          type: string
        project:
          description: Project that owns a ServiceAccount or Instructions.
          type: string
        revision:
          description: Version of the stored object, as a decimal string. If it is set, applying the object fails when the stored object has changed since.
          pattern: ^[0-9]{1,19}$
          type: string
        tenant:
          description: Tenant that owns the object. Omit it for an object of the platform.
          type: string
      required:
        - name
      type: object
    Model:
      additionalProperties: false
      properties:
        claim:
          description: Name of the tenant's SliceClaim that the server runs on.
          type: string
        cold_start_wait:
          description: "Maximum time that a request waits for the server to start before it fails with 503. Default: 2m."
          type: string
        command:
          description: "For engine command: the absolute path and arguments of any server that implements OpenAI's API. {weights} is replaced with the weights directory, {socket} with the Unix socket to listen on, and {threads} with the slice's number of cores."
          items:
            type: string
          type:
            - array
            - "null"
        context:
          description: "Context window in tokens. Default: the engine's default."
          format: int64
          type: integer
        engine:
          description: llama.cpp, vllm or command.
          type: string
        free:
          description: Requests cost 0 unless a price book has a price for the model, so that budgets do not reject it as unpriced. The time for which the slice is held is still recorded.
          type: boolean
        idle:
          $ref: "#/components/schemas/Idle"
          description: "When to stop a server that receives no requests. Default: never."
        min_ready:
          description: If 1, the server starts before the first request and is never stopped for being idle.
          format: int64
          type: integer
        port:
          description: "For engine command: the TCP port on which the server listens in its own network namespace, if it does not use {socket}."
          format: int64
          type: integer
        weights:
          description: Name of the Weights object; see bulkhead weights add.
          type: string
      required:
        - claim
        - engine
      type: object
    ModelManifest:
      additionalProperties: false
      description: "A hosted model: a model server that runs on one of the tenant's slices. Routes and prices refer to it like a provider."
      properties:
        kind:
          enum:
            - Model
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Model"
      required:
        - kind
        - metadata
        - spec
      type: object
    NodeHardware:
      additionalProperties: false
      properties:
        alive:
          type: boolean
        driver:
          description: Version of the NVIDIA driver.
          type: string
        free:
          $ref: "#/components/schemas/Resources"
          description: CPU and memory that are not allocated.
        gpus:
          items:
            $ref: "#/components/schemas/GPUHardware"
          type:
            - array
            - "null"
        host:
          $ref: "#/components/schemas/Resources"
          description: CPU and memory for all model servers together.
        node:
          type: string
        taken:
          description: Slices that are allocated to claims, with or without a share of a GPU.
          items:
            $ref: "#/components/schemas/Allocation"
          type:
            - array
            - "null"
      required:
        - node
        - alive
        - host
        - free
        - taken
        - gpus
      type: object
    NodeStatus:
      additionalProperties: false
      properties:
        addr:
          description: Address at which other nodes reach its cluster port.
          type: string
        alive:
          description: Whether it holds a lease. No node does while there is no leader.
          type: boolean
        cooldown:
          description: Targets that requests try last because they failed recently, as TENANT/PROVIDER/MODEL.
          items:
            type: string
          type:
            - array
            - "null"
        disk_full:
          description: Whether its disk is almost full, so that its tenants move to other nodes.
          type: boolean
        draining:
          type: boolean
        fsync_p99_ms:
          description: 99th percentile of the Raft log's fsync time over the last minute.
          format: double
          type: number
        id:
          type: string
        lag:
          description: Number of committed commands that it has not applied.
          format: int64
          minimum: 0
          type: integer
        last_contact_ms:
          description: Time since its last contact with the leader, or -1 if there was none.
          format: int64
          type: integer
        leader:
          type: boolean
        lease_left_ms:
          description: Remaining time of its lease, or 0 if it has none.
          format: int64
          type: integer
        level:
          description: Highest feature level that its build supports.
          format: int32
          minimum: 0
          type: integer
        missing:
          description: Entries are journal/TENANT, share/TENANT (a key share), plugin/SHA256, usage/TENANT/MONTH, receipts/TENANT/FIRST or audit/SHA256. A single * means too many to list, or no report yet.
          items:
            type: string
          type:
            - array
            - "null"
        replica_lag:
          description: Number of journal records that its replicas are missing.
          format: int64
          type: integer
        responding:
          description: Whether it responds to the queried node. Only set while there is no leader.
          type: boolean
        state_differs:
          description: Sections of the replicated state that differ from the leader's. Any entry indicates a bug or corruption.
          items:
            type: string
          type:
            - array
            - "null"
        tenants:
          description: Number of tenants assigned to it.
          format: int64
          type: integer
        version:
          type: string
        voter:
          type: boolean
      required:
        - id
        - addr
        - version
        - level
        - voter
        - leader
        - alive
        - draining
        - lag
        - last_contact_ms
        - fsync_p99_ms
        - lease_left_ms
        - tenants
        - replica_lag
        - disk_full
      type: object
    Objects:
      additionalProperties: false
      properties:
        objects:
          items:
            discriminator:
              mapping:
                AlertRule: "#/components/schemas/AlertRuleManifest"
                Instructions: "#/components/schemas/InstructionsManifest"
                Model: "#/components/schemas/ModelManifest"
                Plugin: "#/components/schemas/PluginManifest"
                Policy: "#/components/schemas/PolicyManifest"
                PriceBook: "#/components/schemas/PriceBookManifest"
                Project: "#/components/schemas/ProjectManifest"
                Provider: "#/components/schemas/ProviderManifest"
                Route: "#/components/schemas/RouteManifest"
                ServiceAccount: "#/components/schemas/ServiceAccountManifest"
                SliceClaim: "#/components/schemas/SliceClaimManifest"
                Tenant: "#/components/schemas/TenantManifest"
                Weights: "#/components/schemas/WeightsManifest"
              propertyName: kind
            oneOf:
              - $ref: "#/components/schemas/TenantManifest"
              - $ref: "#/components/schemas/PluginManifest"
              - $ref: "#/components/schemas/ProviderManifest"
              - $ref: "#/components/schemas/WeightsManifest"
              - $ref: "#/components/schemas/SliceClaimManifest"
              - $ref: "#/components/schemas/ModelManifest"
              - $ref: "#/components/schemas/RouteManifest"
              - $ref: "#/components/schemas/ProjectManifest"
              - $ref: "#/components/schemas/ServiceAccountManifest"
              - $ref: "#/components/schemas/PriceBookManifest"
              - $ref: "#/components/schemas/PolicyManifest"
              - $ref: "#/components/schemas/InstructionsManifest"
              - $ref: "#/components/schemas/AlertRuleManifest"
            properties:
              kind:
                enum:
                  - Tenant
                  - Plugin
                  - Provider
                  - Weights
                  - SliceClaim
                  - Model
                  - Route
                  - Project
                  - ServiceAccount
                  - PriceBook
                  - Policy
                  - Instructions
                  - AlertRule
                type: string
            type: object
          type:
            - array
            - "null"
      required:
        - objects
      type: object
    Orphan:
      additionalProperties: false
      properties:
        created_at:
          format: date-time
          type: string
        env:
          type: string
        kind:
          description: One of Key, ServiceAccount and Tenant.
          type: string
        label:
          type: string
        last_used:
          format: date-time
          type: string
        name:
          description: Name of the object, or ID of the key.
          type: string
        owner:
          type: string
        project:
          type: string
        reason:
          description: "One of unused, never_used, expired, ownerless, no_account, no_environment and no_keys. In a report about one owner: owned."
          type: string
        tenant:
          type: string
        to_do:
          description: Suggested action.
          type: string
        why:
          description: The reason in plain words.
          type: string
      required:
        - kind
        - tenant
        - name
        - reason
        - why
        - to_do
      type: object
    Orphans:
      additionalProperties: false
      properties:
        not_checked:
          description: Limitations of this report.
          items:
            type: string
          type:
            - array
            - "null"
        orphans:
          items:
            $ref: "#/components/schemas/Orphan"
          type:
            - array
            - "null"
        unused_days:
          format: int64
          type: integer
      required:
        - orphans
        - unused_days
        - not_checked
      type: object
    Overview:
      additionalProperties: false
      properties:
        budgeted:
          description: Number of tenants that have a daily budget.
          format: int64
          type: integer
        tenants:
          format: int64
          type: integer
        top:
          description: The ten tenants with the highest cost.
          items:
            $ref: "#/components/schemas/Spending"
          type:
            - array
            - "null"
        totals:
          description: One entry for each currency, and at least one.
          items:
            $ref: "#/components/schemas/Spending"
          type:
            - array
            - "null"
      required:
        - tenants
        - budgeted
        - totals
        - top
      type: object
    Placement:
      additionalProperties: false
      properties:
        labels:
          additionalProperties:
            type: string
          description: Labels that the node must have.
          type: object
        node:
          description: Pins a dedicated tenant to this node. The tenant is unavailable while the node is down.
          type: string
      type: object
    PlannedMove:
      additionalProperties: false
      properties:
        claim:
          type: string
        cpu_milli:
          format: int64
          type: integer
        exclusive:
          type: boolean
        gpu:
          type: string
        id:
          format: int64
          type: integer
        memory_bytes:
          format: int64
          type: integer
        node:
          type: string
        profile:
          type: string
        size:
          format: int64
          type: integer
        start:
          format: int64
          type: integer
        tenant:
          type: string
        to:
          $ref: "#/components/schemas/SlicePlacement"
      required:
        - node
        - to
        - tenant
        - claim
        - cpu_milli
        - memory_bytes
      type: object
    PlannedSlice:
      additionalProperties: false
      properties:
        claim:
          type: string
        node:
          type: string
        placement:
          $ref: "#/components/schemas/SlicePlacement"
        reason:
          description: Explains why no node has room for the claim.
          type: string
        tenant:
          type: string
      required:
        - tenant
        - claim
      type: object
    Plugin:
      additionalProperties: false
      properties:
        sha256:
          description: SHA-256 digest as 64 lowercase hex digits.
          type: string
        size:
          description: Size in bytes.
          format: int64
          type: integer
      required:
        - sha256
        - size
      type: object
    PluginManifest:
      additionalProperties: false
      description: A provider adapter that runs as a plugin, registered with `bulkhead plugin add`.
      properties:
        kind:
          enum:
            - Plugin
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Plugin"
      required:
        - kind
        - metadata
        - spec
      type: object
    Plugins:
      additionalProperties: false
      properties:
        plugins:
          items:
            $ref: "#/components/schemas/RegisteredPlugin"
          type:
            - array
            - "null"
      required:
        - plugins
      type: object
    Policy:
      additionalProperties: false
      properties:
        check:
          $ref: "#/components/schemas/ExternalCheck"
          description: External guardrail service that checks each prompt before it is sent to a model.
        content_retention:
          description: Upper bound for the content_retention of environments, such as 7d.
          type: string
        endpoints:
          description: Allowed endpoints, such as chat/completions.
          items:
            type: string
          type:
            - array
            - "null"
        environments:
          description: "Environments to whose requests and keys the policy applies. prod, test and sandbox select every environment of that class. A tenant's policy can also list other environment names. Default: all."
          items:
            type: string
          type:
            - array
            - "null"
        instructions:
          description: System prompt that is put before the client's messages. The platform's instructions come first, then the tenant's, then the project's Instructions.
          type: string
        labels:
          $ref: "#/components/schemas/Labels"
          description: Marks responses as AI-generated.
        languages:
          description: Allowed languages, such as en, ru or kk. A prompt is rejected if a heuristic detects another language.
          items:
            type: string
          type:
            - array
            - "null"
        limits:
          $ref: "#/components/schemas/Limits"
          description: Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited.
        log_content:
          description: "Upper bound for the log_content of environments: none, masked or full."
          type: string
        log_retention:
          description: Upper bound for the log_retention of environments, such as 90d.
          type: string
        masking:
          $ref: "#/components/schemas/Masking"
          description: Detection and masking of personal data (PII) and secrets in requests and responses.
        max_key_life:
          description: Maximum lifetime of an API key, such as 720h.
          type: string
        max_latency:
          description: Maximum time from the arrival of a request to the end of its response, such as 2s. The shortest value of all policies and the route applies.
          type: string
        max_prompt:
          description: Maximum prompt length in tokens, as estimated by the gateway. Longer prompts are rejected.
          format: int64
          type: integer
        max_ttft:
          description: Like max_latency, but measured to the first event of a stream.
          type: string
        models:
          description: Allowed models. They do not need to have a route.
          items:
            type: string
          type:
            - array
            - "null"
        personal_keys:
          description: false forbids personal keys. true has no effect, because a policy cannot allow anything.
          type: boolean
        profile:
          description: "pci, gdpr or kz-data-law: predefined masking, logging and label settings that apply in addition to the other fields; see docs/guides/guardrails.md."
          type: string
        required_tags:
          description: "Tags that every request must have: owner, cost_center, service, feature or user."
          items:
            type: string
          type:
            - array
            - "null"
        service_accounts:
          description: "Service accounts to whose requests the policy applies. Default: all. Users have the service account that the node configuration assigns to their group. Cannot be combined with fields about keys, limits, tags or the log."
          items:
            type: string
          type:
            - array
            - "null"
      type: object
    PolicyManifest:
      additionalProperties: false
      description: Restricts the requests and keys of a tenant or, without `tenant`, of all tenants. A request must satisfy every policy that applies to it.
      properties:
        kind:
          enum:
            - Policy
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Policy"
      required:
        - kind
        - metadata
        - spec
      type: object
    Price:
      additionalProperties: false
      properties:
        above:
          description: The price applies to the whole request if its prompt has more than this number of tokens, including cached tokens.
          format: int64
          type: integer
        audio_input:
          description: "Prompt tokens of audio. Default: input. A decimal amount for the number of tokens in per."
          type: string
        audio_output:
          description: "Generated tokens of audio. Default: output. A decimal amount for the number of tokens in per."
          type: string
        audio_seconds:
          description: Decimal amount per second of audio.
          type: string
        cache_read:
          description: "Default: input. A decimal amount for the number of tokens in per."
          type: string
        cache_write:
          description: "Default: input. A decimal amount for the number of tokens in per."
          type: string
        cache_write_hour:
          description: "Prompt tokens cached for an hour. Default: cache_write. A decimal amount for the number of tokens in per."
          type: string
        characters:
          description: Decimal amount per character of synthesized speech.
          type: string
        from:
          description: "Start of the price's validity in UTC: a date such as 2026-03-01 or a time such as 2026-03-01T12:00:00Z. The start time of a request determines its price."
          type: string
        image_input:
          description: "Prompt tokens of images. Default: input. A decimal amount for the number of tokens in per."
          type: string
        image_output:
          description: "Generated tokens of images. Default: output. A decimal amount for the number of tokens in per."
          type: string
        images:
          description: Decimal amount per generated image.
          type: string
        input:
          description: A decimal amount for the number of tokens in per.
          type: string
        model:
          description: The provider's name for the model.
          type: string
        output:
          description: A decimal amount for the number of tokens in per.
          type: string
        per:
          description: Number of tokens that the token prices refer to, such as 1000000.
          format: int64
          type: integer
        provider:
          description: Name of a provider.
          type: string
        reasoning:
          description: "Default: output. A decimal amount for the number of tokens in per."
          type: string
        search_units:
          description: Decimal amount per search unit of reranking.
          type: string
        tier:
          description: "The price applies if the provider reports this service tier: batch, fast, flex, priority, scale, or us (Anthropic's inference_geo). A tier without prices is billed at the standard price."
          type: string
        until:
          description: End of the price's validity (exclusive), in the same format as from.
          type: string
        web_searches:
          description: Decimal amount per web search that the provider runs.
          type: string
      required:
        - provider
        - model
        - per
        - input
        - output
      type: object
    PriceBook:
      additionalProperties: false
      properties:
        currency:
          description: ISO 4217 currency code. The platform's price book default determines the billing currency, and prices in another currency do not apply.
          type: string
        markups:
          description: Charges that statements add to the cost of usage. Allowed only in the platform's price book default.
          items:
            $ref: "#/components/schemas/Markup"
          type:
            - array
            - "null"
        prices:
          description: One entry for each provider model, or several with different conditions.
          items:
            $ref: "#/components/schemas/Price"
          type:
            - array
            - "null"
        shared:
          description: Platform costs that are divided among the tenants; see bulkhead prices shared. Allowed only in the platform's price book default.
          items:
            $ref: "#/components/schemas/SharedCost"
          type:
            - array
            - "null"
      required:
        - currency
        - prices
      type: object
    PriceBookManifest:
      additionalProperties: false
      description: Prices of models, which override the catalog model by model. All price books take effect, and the one named `default` overrides the others. A tenant's cover only its own providers.
      properties:
        kind:
          enum:
            - PriceBook
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/PriceBook"
      required:
        - kind
        - metadata
        - spec
      type: object
    PriceBookVersion:
      additionalProperties: false
      properties:
        count:
          description: Number of prices.
          format: int64
          type: integer
        currency:
          type: string
        from:
          description: When the version took effect, in Unix milliseconds.
          format: int64
          type: integer
        spec:
          $ref: "#/components/schemas/PriceBook"
          description: The prices. Only set if a single version was requested.
        until:
          description: When the version was replaced, in Unix milliseconds.
          format: int64
          type: integer
        version:
          description: NAME@GENERATION as in receipts, prefixed with TENANT/ for a tenant's own price book.
          type: string
      required:
        - version
        - currency
        - count
        - from
      type: object
    Profile:
      additionalProperties: false
      properties:
        compute:
          format: int64
          type: integer
        id:
          format: int64
          type: integer
        max:
          format: int64
          type: integer
        memory_bytes:
          format: int64
          type: integer
        name:
          type: string
        size:
          format: int64
          type: integer
        starts:
          items:
            format: int64
            type: integer
          type:
            - array
            - "null"
      required:
        - id
        - name
        - compute
        - memory_bytes
        - starts
        - size
        - max
      type: object
    Project:
      additionalProperties: false
      properties:
        cost_center:
          description: "Cost center that pays for the project. Default: the tenant's."
          type: string
        environments:
          additionalProperties:
            $ref: "#/components/schemas/Environment"
          description: 1 to 16 environments by name, such as prod, qa or eu-staging.
          type: object
        limits:
          $ref: "#/components/schemas/Limits"
          description: Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited.
      required:
        - environments
      type: object
    ProjectManifest:
      additionalProperties: false
      description: An application or product of a tenant, with its environments.
      properties:
        kind:
          enum:
            - Project
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Project"
      required:
        - kind
        - metadata
        - spec
      type: object
    Provider:
      additionalProperties: false
      properties:
        adapter:
          description: anthropic, bedrock, echo, gemini, openai or the name of a plugin.
          type: string
        allow_private:
          description: Allow loopback and private addresses.
          type: boolean
        auth:
          description: "Type of the credential. aws: ID:SECRET[:TOKEN] or the JSON output of aws configure export-credentials, used to sign requests. google: the JSON key of a service account. entra: JSON with tenant_id, client_id and client_secret. certificate: a PEM client certificate and its key, optionally preceded by a line with an API key. Default: an API key. To use several keys of one account, put each on its own line."
          type: string
        base_url:
          description: An http or https URL. The echo adapter does not need one.
          type: string
        ca:
          description: PEM root certificates for verifying the provider's certificate, instead of the system's roots.
          type: string
        credential:
          $ref: "#/components/schemas/Credential"
          description: The provider's API key or other credential. It is stored encrypted and never returned.
        free:
          description: Every model costs 0 unless a price book has a price for it, and the catalog's prices do not apply. Use it for a self-hosted server, so that budgets do not reject its models as unpriced.
          type: boolean
        hosting:
          description: Set to own if the service runs on your own infrastructure. Usage reports then count it as own, and the masking action route may send requests to it. Hosted models and the echo adapter always count as own. allow_private does not imply it.
          type: string
        models:
          description: "Models of the provider that clients can use without a route. Default: the models of the preset."
          items:
            type: string
          type:
            - array
            - "null"
        options:
          additionalProperties:
            type: string
          description: "Settings of the adapter. Adapter openai: max_tokens_field (max_tokens or max_completion_tokens) is the field that carries an output limit that the gateway adds; responses: off translates Responses API requests to chat completions; stream_usage: off omits stream_options, and streams are then charged by estimate; effort: on sends reasoning_effort to every model; thinking_field is the message field in which earlier reasoning is sent back; organization and project are sent as OpenAI-Organization and OpenAI-Project. Adapters anthropic and bedrock: betas lists the allowed anthropic-beta values and without lists request fields to remove, both comma-separated. Adapter bedrock: region is the signing region if base_url does not contain it. Adapter gemini: vertex is PROJECT/LOCATION on Vertex AI. Adapter echo, for tests: latency and delay are durations before the first byte and between chunks; chunks and tokens set the size of the response; fail responds with that HTTP status; cut aborts and hang stalls after that many chunks; tool responds with a tool call; directives: true applies [[echo ...]] directives in prompts."
          type: object
        plugin:
          description: Runs the adapter as a plugin process even if it is built in.
          type: boolean
        preset:
          description: Name of a provider preset, which supplies defaults for adapter, base_url and options; see bulkhead provider presets.
          type: string
        proxy:
          description: "Name of a forward proxy in the node configuration, or direct. Default: the node's egress.proxy."
          type: string
        routes_only:
          description: Do not offer the models of the preset. Clients then reach the provider only through routes, which still use the catalog's prices and context windows.
          type: boolean
        server_name:
          description: "Expected name in the provider's certificate. Default: the host of base_url."
          type: string
        timeout:
          description: "Maximum time without data from the provider. Default: 10m for non-streaming responses and 2m for streams."
          type: string
      type: object
    ProviderManifest:
      additionalProperties: false
      description: An upstream service. Without `tenant`, it is available to all tenants.
      properties:
        kind:
          enum:
            - Provider
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Provider"
      required:
        - kind
        - metadata
        - spec
      type: object
    Receipt:
      additionalProperties: false
      properties:
        attempt:
          format: int64
          type: integer
        claim:
          type: string
        clamped:
          format: int64
          type: integer
        code:
          type: string
        cost:
          type: string
        currency:
          type: string
        day:
          type: string
        endpoint:
          type: string
        env:
          type: string
        epoch:
          format: int64
          minimum: 0
          type: integer
        estimated:
          type: boolean
        feature:
          type: string
        final:
          type: boolean
        first_ms:
          format: int64
          type: integer
        found:
          type: string
        held_ms:
          format: int64
          type: integer
        instructions:
          type: string
        interval:
          type: string
        key_id:
          type: string
        key_owner:
          type: string
        latency_ms:
          format: int64
          type: integer
        model:
          type: string
        outcome:
          type: string
        price_book:
          type: string
        profile:
          type: string
        project:
          type: string
        provider:
          type: string
        queue_ms:
          format: int64
          type: integer
        request_hash:
          type: string
        request_id:
          type: string
        response_hash:
          type: string
        salt:
          type: string
        seq:
          format: int64
          minimum: 0
          type: integer
        service_account:
          type: string
        settled_at:
          format: int64
          type: integer
        started_at:
          format: int64
          type: integer
        status:
          format: int64
          type: integer
        stream:
          type: boolean
        suspect:
          type: boolean
        tenant:
          type: string
        unknown:
          type: boolean
        unpriced:
          type: boolean
        upper_bound:
          type: string
        upstream_model:
          type: string
        usage:
          $ref: "#/components/schemas/Usage"
        user:
          type: string
      required:
        - tenant
        - seq
        - epoch
        - request_id
        - attempt
        - final
        - outcome
        - status
        - started_at
        - settled_at
        - day
        - project
        - env
        - service_account
        - key_id
        - key_owner
        - endpoint
        - model
        - usage
        - cost
        - latency_ms
        - queue_ms
        - salt
      type: object
    ReceiptProof:
      additionalProperties: false
      properties:
        proof:
          description: A C2SP tlog-proof whose checkpoint is signed with the audit key.
          type: string
        receipt:
          $ref: "#/components/schemas/Receipt"
          description: The receipt. Its canonical form is a leaf of the log.
      required:
        - receipt
        - proof
      type: object
    Record:
      additionalProperties: false
      properties:
        action:
          type: string
        actor:
          $ref: "#/components/schemas/Actor"
        after: {}
        at:
          format: int64
          type: integer
        before: {}
        code:
          type: string
        count:
          format: int64
          type: integer
        log:
          type: string
        node:
          type: string
        object:
          type: string
        op:
          type: string
        phase:
          type: string
        prev:
          type: string
        reason:
          type: string
        request:
          type: string
        result:
          type: string
        seq:
          format: int64
          minimum: 0
          type: integer
        status:
          format: int64
          type: integer
        tenant:
          type: string
      required:
        - log
        - seq
        - at
        - prev
        - op
        - phase
        - action
        - actor
        - result
        - node
      type: object
    Ref:
      additionalProperties: false
      properties:
        kind:
          type: string
        name:
          type: string
        project:
          type: string
        tenant:
          type: string
      required:
        - kind
        - name
      type: object
    RegisteredPlugin:
      additionalProperties: false
      properties:
        name:
          type: string
        sha256:
          type: string
        size:
          format: int64
          type: integer
      required:
        - name
        - sha256
        - size
      type: object
    Rekeyed:
      additionalProperties: false
      properties:
        secrets:
          format: int64
          type: integer
      required:
        - secrets
      type: object
    RequestLine:
      additionalProperties: false
      properties:
        attempts:
          format: int64
          type: integer
        code:
          type: string
        endpoint:
          type: string
        env:
          type: string
        latency_ms:
          format: int64
          type: integer
        model:
          description: The model name that the client requested.
          type: string
        outcome:
          type: string
        project:
          type: string
        provider:
          type: string
        queue_ms:
          format: int64
          type: integer
        request_id:
          type: string
        service_account:
          type: string
        started_at:
          type: string
        status:
          format: int64
          type: integer
        tenant:
          type: string
        upstream_model:
          type: string
      required:
        - started_at
        - request_id
        - tenant
        - project
        - env
        - service_account
        - endpoint
        - model
        - provider
        - upstream_model
        - status
        - outcome
        - code
        - attempts
        - queue_ms
        - latency_ms
      type: object
    Requests:
      additionalProperties: false
      properties:
        more:
          description: Whether there are older matching requests.
          type: boolean
        requests:
          items:
            $ref: "#/components/schemas/RequestLine"
          type:
            - array
            - "null"
        silent:
          description: Tenants whose requests are missing because their workers did not respond.
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - requests
        - more
      type: object
    Resources:
      additionalProperties: false
      properties:
        cpu_milli:
          format: int64
          type: integer
        memory_bytes:
          format: int64
          type: integer
      required:
        - cpu_milli
        - memory_bytes
      type: object
    RestoreShares:
      additionalProperties: false
      properties:
        sealed:
          contentEncoding: base64
          description: The batch, sealed to the cluster's sealing key.
          type: string
      required:
        - sealed
      type: object
    RestoredShare:
      additionalProperties: false
      properties:
        error:
          description: Explains why the share was not restored. Empty if a majority of the members has stored it.
          type: string
        id:
          description: SHA-256 of the share.
          type: string
        tenant:
          type: string
      required:
        - tenant
        - id
      type: object
    RevokeKeys:
      additionalProperties: false
      properties:
        dry_run:
          description: Change nothing. The keys that would be revoked are returned with revoked_at set.
          type: boolean
        owner:
          description: Email address, compared without regard to case.
          type: string
        plan_digest:
          description: Revoke only if the selected keys are still those of the dry run that returned this digest.
          maxLength: 64
          type: string
        project:
          description: Only service accounts of this project.
          type: string
        service_account:
          type: string
        tenant:
          type: string
      required:
        - tenant
      type: object
    RevokedKeys:
      additionalProperties: false
      properties:
        keys:
          description: The selected keys. Those without revoked_at are service keys that were kept.
          items:
            $ref: "#/components/schemas/Key"
          type:
            - array
            - "null"
        plan_digest:
          description: Identifies the set of keys to revoke. Only set in a dry run.
          type: string
      required:
        - keys
      type: object
    RotateKey:
      additionalProperties: false
      properties:
        overlap_seconds:
          description: "How long the old key stays valid. 0 invalidates it immediately. Default: 24 hours."
          format: int64
          maximum: 7776000
          minimum: 0
          type: integer
        owner:
          description: "Email address of the successor's owner. Default: the owner of the old key."
          type: string
        wrap_seconds:
          description: Return a one-time link with this lifetime instead of the key itself.
          format: int64
          maximum: 604800
          minimum: 60
          type: integer
      type: object
    Rotation:
      additionalProperties: false
      properties:
        display:
          type: string
        ends_at:
          description: Expiry of the old key. Absent if it is valid until revoked.
          format: date-time
          type: string
        env:
          type: string
        id:
          description: ID of the old key.
          type: string
        in_use:
          description: Whether the old key was used after the rotation.
          type: boolean
        last_used:
          format: date-time
          type: string
        owner:
          type: string
        project:
          type: string
        requests_since:
          description: Requests with the old key since the start of the day of the rotation. 0 unless in_use is true.
          format: int64
          type: integer
        rotated_at:
          format: date-time
          type: string
        service_account:
          type: string
        successor:
          description: Absent for an imported key that has not been rotated.
          type: string
        tenant:
          type: string
      required:
        - id
        - display
        - tenant
        - project
        - env
        - service_account
        - owner
        - in_use
        - requests_since
      type: object
    Rotations:
      additionalProperties: false
      properties:
        rotations:
          items:
            $ref: "#/components/schemas/Rotation"
          type:
            - array
            - "null"
      required:
        - rotations
      type: object
    Route:
      additionalProperties: false
      properties:
        max_latency:
          description: Maximum time from the arrival of a request to the end of its response, such as 2s. Slower requests fail with 504. A target gets only half of the time if it is not marked fast and a later target is.
          type: string
        max_ttft:
          description: Like max_latency, but measured to the first event of a stream.
          type: string
        order:
          description: "ordered tries the targets as listed. weighted distributes conversations by weight. fastest prefers the target with the lowest recent time to first byte. Default: ordered."
          type: string
        parameters:
          additionalProperties:
            type: string
          description: Default values for request fields, such as reasoning_effort. Valid JSON is sent as JSON, and anything else as a string.
          type: object
        permissions:
          additionalProperties:
            type: string
          description: "Maps a feature to allow, strip or refuse. Features are provider-hosted tools by type (such as web_search or mcp), service_tier for tiers with a surcharge (which the price book must list), unknown_fields for fields that no published API has, and media_urls, which cannot be stripped. Defaults: web_search, web_fetch and image_generation are stripped, and other hosted tools are refused. Unknown fields are stripped if they contain a URL or refer to models, tools or tiers, and passed otherwise. media_urls are allowed unless the provider has allow_private."
          type: object
        targets:
          description: Provider models to which requests are sent. If one fails, the next is tried.
          items:
            $ref: "#/components/schemas/Target"
          type:
            - array
            - "null"
      required:
        - targets
      type: object
    RouteManifest:
      additionalProperties: false
      description: Maps a model name that clients use to provider models. Without `tenant`, it is available to all tenants.
      properties:
        kind:
          enum:
            - Route
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Route"
      required:
        - kind
        - metadata
        - spec
      type: object
    SaveShares:
      additionalProperties: false
      properties:
        recipient:
          description: The age public key to which the file is encrypted.
          maxLength: 4096
          minLength: 1
          type: string
      required:
        - recipient
      type: object
    SealingKey:
      additionalProperties: false
      properties:
        public_key:
          contentEncoding: base64
          type: string
      required:
        - public_key
      type: object
    ServiceAccount:
      additionalProperties: false
      properties:
        limits:
          $ref: "#/components/schemas/Limits"
          description: Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited.
        owner:
          description: Email address of the responsible person.
          type: string
        priority:
          description: "Queue priority from -10 to 10. Requests with a higher priority leave the queue first. Default: 0."
          format: int64
          type: integer
        service:
          description: "Service tag of the account's requests. Default: the account's name."
          type: string
      required:
        - owner
      type: object
    ServiceAccountManifest:
      additionalProperties: false
      description: A bot, pipeline or integration. API keys belong to service accounts.
      properties:
        kind:
          enum:
            - ServiceAccount
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/ServiceAccount"
      required:
        - kind
        - metadata
        - spec
      type: object
    SharedCost:
      additionalProperties: false
      properties:
        by:
          description: "Measure by which the cost is divided: held_ms (the time for which slices were held), requests, input_tokens or output_tokens."
          type: string
        monthly:
          description: Decimal amount per month.
          type: string
        name:
          description: Name shown on statements, such as gpu-servers.
          type: string
      required:
        - name
        - monthly
        - by
      type: object
    SharesRestored:
      additionalProperties: false
      properties:
        shares:
          items:
            $ref: "#/components/schemas/RestoredShare"
          type:
            - array
            - "null"
      required:
        - shares
      type: object
    SignIn:
      additionalProperties: false
      properties:
        providers:
          description: Identity providers whose tokens are accepted, the preferred one first. If empty, only the admin token is accepted.
          items:
            $ref: "#/components/schemas/SignInProvider"
          type:
            - array
            - "null"
      required:
        - providers
      type: object
    SignInProvider:
      additionalProperties: false
      properties:
        audience:
          description: Audience to request, if the issuer requires one.
          type: string
        client_id:
          description: OAuth client ID of the CLI, which is a public client.
          type: string
        device_flow:
          description: Whether the issuer supports the device authorization grant (RFC 8628).
          type: boolean
        issuer:
          description: Issuer URL.
          type: string
        name:
          description: Display name.
          type: string
        scopes:
          items:
            type: string
          type:
            - array
            - "null"
        use_id_token:
          description: Whether to send the ID token instead of the access token.
          type: boolean
      required:
        - name
        - issuer
        - client_id
        - scopes
        - device_flow
      type: object
    Slice:
      additionalProperties: false
      properties:
        asks:
          description: Summary of the requested resources.
          type: string
        claim:
          type: string
        node:
          description: ID of the node that runs the claim's tenant.
          type: string
        placement:
          $ref: "#/components/schemas/SlicePlacement"
        reason:
          description: Explains why the claim is pending or lost, and how to fix that.
          type: string
        state:
          description: A bound claim has a placement that is not ready yet.
          enum:
            - pending
            - bound
            - ready
            - lost
          type: string
        tenant:
          type: string
      required:
        - tenant
        - claim
        - asks
        - state
      type: object
    SliceClaim:
      additionalProperties: false
      properties:
        cpu:
          description: "Number of host CPU cores. Default: 2."
          format: int64
          type: integer
        exclusive_gpu:
          description: Prevents other tenants from having a slice of the same GPU (for the dedicated tier).
          type: boolean
        gpu:
          description: Set to whole to claim an entire GPU that is not partitioned.
          type: string
        labels:
          additionalProperties:
            type: string
          description: Labels that the node must have.
          type: object
        memory:
          description: "Amount of host memory. Default: 4GiB."
          type: string
        profile:
          description: MIG profile of the GPU slice, such as 1g.18gb. Without profile, vram and gpu the slice has no GPU.
          type: string
        vram:
          description: "Instead of profile: selects the smallest profile with this much GPU memory, such as 16GiB."
          type: string
      type: object
    SliceClaimManifest:
      additionalProperties: false
      description: A request for a share of a node, with or without a GPU, for one of the tenant's model servers.
      properties:
        kind:
          enum:
            - SliceClaim
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/SliceClaim"
      required:
        - kind
        - metadata
        - spec
      type: object
    SlicePlacement:
      additionalProperties: false
      properties:
        cpu_milli:
          format: int64
          type: integer
        gpu:
          type: string
        id:
          format: int64
          type: integer
        memory_bytes:
          format: int64
          type: integer
        profile:
          type: string
        size:
          format: int64
          type: integer
        start:
          format: int64
          type: integer
      required:
        - cpu_milli
        - memory_bytes
      type: object
    SlicePlan:
      additionalProperties: false
      properties:
        claims:
          items:
            $ref: "#/components/schemas/PlannedSlice"
          type:
            - array
            - "null"
        moves:
          description: Existing slices that would have to move. They are not moved automatically.
          items:
            $ref: "#/components/schemas/PlannedMove"
          type:
            - array
            - "null"
      required:
        - claims
        - moves
      type: object
    Slices:
      additionalProperties: false
      properties:
        slices:
          description: Sorted by tenant and claim.
          items:
            $ref: "#/components/schemas/Slice"
          type:
            - array
            - "null"
      required:
        - slices
      type: object
    SnapshotDrill:
      additionalProperties: false
      properties:
        changed:
          description: Objects and keys that were created, changed or deleted after the snapshot. A restore reverts them.
          items:
            type: string
          type:
            - array
            - "null"
        cluster:
          description: ID of the cluster that the snapshot was taken from.
          type: string
        index:
          description: Raft index of the last command in the snapshot.
          format: int64
          minimum: 0
          type: integer
        key:
          description: Explains why this node's cluster key cannot open the snapshot's secrets. Empty if it can.
          type: string
        keys:
          format: int64
          type: integer
        missing_shares:
          description: Tenants that cannot start because no reachable node has the key share of their journal.
          items:
            type: string
          type:
            - array
            - "null"
        new_logs:
          description: Tenants whose journals are not on these machines. They start new journals, their limits restart at zero, and their usage after the snapshot is not billed.
          items:
            type: string
          type:
            - array
            - "null"
        plan_digest:
          description: Identifies the snapshot and the current objects and keys. Pass it to the restore.
          type: string
        sha256:
          type: string
        size:
          description: Size in bytes.
          format: int64
          type: integer
        taken_at:
          format: date-time
          type: string
        tenants:
          format: int64
          type: integer
        version:
          description: Version of the build that saved the snapshot.
          type: string
      required:
        - index
        - tenants
        - keys
        - size
        - sha256
      type: object
    SnapshotRestored:
      additionalProperties: false
      properties:
        index:
          description: Raft index of the last applied command.
          format: int64
          minimum: 0
          type: integer
      required:
        - index
      type: object
    Spending:
      additionalProperties: false
      properties:
        budget:
          description: Sum of the tenants' daily budgets. Absent if there is none or if the totals are in several currencies.
          type: string
        budget_used:
          description: Cost of the tenants that have a daily budget.
          type: string
        cancelled:
          format: int64
          type: integer
        corrected:
          type: string
        cost:
          type: string
        cost_before:
          description: Yesterday's cost up to the end of the same hour.
          type: string
        currency:
          type: string
        estimated:
          format: int64
          type: integer
        failed:
          format: int64
          type: integer
        held_ms:
          format: int64
          type: integer
        input_tokens:
          format: int64
          type: integer
        output_tokens:
          format: int64
          type: integer
        refused_auth:
          format: int64
          type: integer
        refused_limit:
          format: int64
          type: integer
        refused_policy:
          format: int64
          type: integer
        requests:
          format: int64
          type: integer
        retried:
          format: int64
          type: integer
        served:
          format: int64
          type: integer
        suspect:
          format: int64
          type: integer
        tenant:
          type: string
        timed_out:
          format: int64
          type: integer
        unknown:
          format: int64
          type: integer
        unknown_cost:
          type: string
        unpriced:
          format: int64
          type: integer
        usage:
          $ref: "#/components/schemas/Usage"
      required:
        - currency
        - cost_before
        - budget_used
        - usage
      type: object
    Statement:
      additionalProperties: false
      properties:
        note:
          description: A C2SP signed note whose text is JSON. The audit key verifies it.
          type: string
      required:
        - note
      type: object
    Status:
      additionalProperties: false
      properties:
        digest:
          description: SHA-256 of the applied state. It is the same on every node at the same index.
          type: string
        healthy:
          type: boolean
        index:
          description: Raft index of the last applied command.
          format: int64
          minimum: 0
          type: integer
        inference_addr:
          description: Listen address of the node's inference API, as HOST:PORT.
          type: string
        node:
          type: string
        reason:
          description: Explains why the node is not healthy.
          type: string
        tenants:
          format: int64
          type: integer
        version:
          type: string
      required:
        - version
        - node
        - healthy
        - index
        - tenants
      type: object
    StepConfirmation:
      additionalProperties: false
      properties:
        at:
          format: date-time
          type: string
        node:
          type: string
        step:
          type: string
      required:
        - step
        - node
        - at
      type: object
    Target:
      additionalProperties: false
      properties:
        context:
          description: "The model's context window in tokens. Reported usage above it is treated as implausible, and longer prompts go to a target with a larger window. Default: unknown."
          format: int64
          type: integer
        fast:
          description: Marks a low-latency target, which takes over if another target does not respond in time for max_latency or max_ttft.
          type: boolean
        max_output:
          description: "Maximum number of output tokens that the model generates per response. A token limit or budget lowers a request's max output tokens only if less than this remains. Default: 16384."
          format: int64
          type: integer
        model:
          description: The provider's name for the model. If the route's name ends in *, a * here is replaced with the part that the wildcard matched.
          type: string
        provider:
          description: Name of a provider of the tenant or of the platform.
          type: string
        unsupported:
          description: "Capabilities that the model does not have: tools or vision. Requests that need them go to other targets."
          items:
            type: string
          type:
            - array
            - "null"
        weight:
          description: "Relative share of the conversations if the order is weighted. Default: 1."
          format: int64
          type: integer
      required:
        - provider
        - model
      type: object
    TargetStatus:
      additionalProperties: false
      properties:
        failures:
          format: int64
          minimum: 0
          type: integer
        model:
          type: string
        overruns:
          format: int64
          minimum: 0
          type: integer
        provider:
          type: string
        state:
          type: string
      required:
        - provider
        - model
        - state
        - failures
        - overruns
      type: object
    Tenant:
      additionalProperties: false
      properties:
        cost_center:
          description: Cost center that pays for the tenant's usage.
          type: string
        display_name:
          description: Human-readable name.
          type: string
        idle_timeout:
          description: "Idle time, such as 10m, after which the tenant's worker is stopped. 0 means never. Default: the node's worker.idle_timeout."
          type: string
        limits:
          $ref: "#/components/schemas/Limits"
          description: Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited.
        log_content:
          description: Accepts only none (default). To log prompts and responses, set log_content in an environment of a Project.
          type: string
        owner:
          description: Email address of the responsible person.
          type: string
        placement:
          $ref: "#/components/schemas/Placement"
          description: "Restricts the nodes on which the tenant may run. Default: any node."
        tier:
          description: standard (default) or dedicated.
          type: string
        time_zone:
          description: "IANA time zone for daily and monthly limits and for reports. Default: UTC."
          type: string
      required:
        - owner
        - cost_center
      type: object
    TenantActivity:
      additionalProperties: false
      properties:
        cost:
          additionalProperties:
            type: string
          description: Decimal amounts by currency.
          type: object
        failed:
          description: Requests that failed upstream or timed out.
          format: int64
          type: integer
        limit:
          $ref: "#/components/schemas/LimitStatus"
          description: The limit that is closest to exhaustion. Absent if the tenant had no request today.
        rate:
          description: Requests per second since the previous frame. 0 in the first frame.
          format: double
          type: number
        refused:
          description: Requests that were rejected by a limit, a policy or authentication.
          format: int64
          type: integer
        requests:
          format: int64
          type: integer
        silent:
          description: Whether the worker failed to report its limits in time.
          type: boolean
        suspended:
          type: boolean
        tenant:
          type: string
      required:
        - tenant
        - suspended
        - rate
        - requests
        - failed
        - refused
      type: object
    TenantManifest:
      additionalProperties: false
      description: The unit of isolation, access and accounting, usually one team. A tenant that has data can only be deleted with `bulkhead tenant delete`, which records the requester and certifies the erasure.
      properties:
        kind:
          enum:
            - Tenant
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Tenant"
      required:
        - kind
        - metadata
        - spec
      type: object
    TenantRole:
      additionalProperties: false
      properties:
        role:
          type: string
        tenant:
          type: string
      required:
        - tenant
        - role
      type: object
    TenantRow:
      additionalProperties: false
      properties:
        node:
          description: ID of the node that runs its worker.
          type: string
        owner:
          type: string
        reason:
          type: string
        state:
          description: Either ok, or a comma-separated list of suspended, erasing, held and failing.
          type: string
        tenant:
          type: string
        tier:
          type: string
      required:
        - tenant
        - state
        - owner
        - tier
      type: object
    TenantState:
      additionalProperties: false
      properties:
        suspended:
          type: boolean
        tenant:
          type: string
      required:
        - tenant
        - suspended
      type: object
    Tenants:
      additionalProperties: false
      properties:
        next:
          description: Value of the parameter after for the next page. Absent on the last page.
          type: string
        tenants:
          items:
            $ref: "#/components/schemas/TenantRow"
          type:
            - array
            - "null"
      required:
        - tenants
      type: object
    Transfer:
      additionalProperties: false
      properties:
        to:
          description: "ID of the new leader. Default: the most up-to-date voter."
          type: string
      type: object
    Transferred:
      additionalProperties: false
      properties:
        leader:
          type: string
      required:
        - leader
      type: object
    Unassigned:
      additionalProperties: false
      properties:
        reason:
          type: string
        tenant:
          type: string
      required:
        - tenant
        - reason
      type: object
    Unwrap:
      additionalProperties: false
      properties:
        token:
          maxLength: 512
          type: string
      required:
        - token
      type: object
    Unwrapped:
      additionalProperties: false
      properties:
        id:
          type: string
        key:
          type: string
      required:
        - id
        - key
      type: object
    Usage:
      additionalProperties: false
      properties:
        audio_input:
          format: int64
          type: integer
        audio_output:
          format: int64
          type: integer
        audio_seconds:
          format: int64
          type: integer
        cache_read:
          format: int64
          type: integer
        cache_write:
          format: int64
          type: integer
        cache_write_hour:
          format: int64
          type: integer
        characters:
          format: int64
          type: integer
        image_input:
          format: int64
          type: integer
        image_output:
          format: int64
          type: integer
        images:
          format: int64
          type: integer
        input:
          format: int64
          type: integer
        output:
          format: int64
          type: integer
        reasoning:
          format: int64
          type: integer
        search_units:
          format: int64
          type: integer
        web_searches:
          format: int64
          type: integer
      required:
        - input
        - cache_read
        - cache_write
        - output
        - reasoning
      type: object
    WeightFile:
      additionalProperties: false
      properties:
        name:
          description: File name within the model's directory.
          type: string
        sha256:
          description: SHA-256 digest as 64 lowercase hex digits.
          type: string
        size:
          description: Size in bytes.
          format: int64
          type: integer
      required:
        - name
        - sha256
        - size
      type: object
    Weights:
      additionalProperties: false
      properties:
        files:
          description: Safetensors or GGUF files and the accompanying text files.
          items:
            $ref: "#/components/schemas/WeightFile"
          type:
            - array
            - "null"
      required:
        - files
      type: object
    WeightsManifest:
      additionalProperties: false
      description: The files of a language model, registered with `bulkhead weights add`. Without `tenant`, they are available to all tenants.
      properties:
        kind:
          enum:
            - Weights
          type: string
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/Weights"
      required:
        - kind
        - metadata
        - spec
      type: object
    Whoami:
      additionalProperties: false
      properties:
        actions:
          description: Operations that at least one of the roles permits.
          items:
            type: string
          type:
            - array
            - "null"
        content:
          description: Whether the caller may read tenants' request logs without a grant.
          type: boolean
        email:
          type: string
        issuer:
          type: string
        method:
          description: "Authentication method: token or oidc."
          type: string
        note:
          description: Explains why roles may be missing.
          type: string
        platform:
          description: Platform-wide roles.
          items:
            type: string
          type:
            - array
            - "null"
        subject:
          type: string
        tenants:
          description: Roles in tenants, sorted by tenant.
          items:
            $ref: "#/components/schemas/TenantRole"
          type:
            - array
            - "null"
      required:
        - subject
        - method
        - actions
      type: object
    Window:
      additionalProperties: false
      properties:
        cost:
          description: Budget as a decimal amount in the currency of the price book, such as 25.00.
          type: string
        requests:
          description: Maximum number of requests.
          format: int64
          type: integer
        tokens:
          description: Maximum number of input and output tokens.
          format: int64
          type: integer
      type: object
    Worker:
      additionalProperties: false
      properties:
        crashes:
          format: int64
          minimum: 0
          type: integer
        layers:
          description: Status of each layer of the sandbox.
          items:
            $ref: "#/components/schemas/Layer"
          type:
            - array
            - "null"
        memory_bytes:
          description: Resident memory, including pages shared with other workers. 0 if no process is running.
          format: int64
          type: integer
        node:
          type: string
        since:
          format: date-time
          type: string
        starts:
          format: int64
          minimum: 0
          type: integer
        state:
          description: One of hibernating, starting, serving, draining, crashed, backing_off and suspended.
          type: string
        targets:
          description: Health of the route targets that the worker has used.
          items:
            $ref: "#/components/schemas/TargetStatus"
          type:
            - array
            - "null"
      required:
        - node
        - state
        - memory_bytes
        - starts
        - crashes
      type: object
  securitySchemes:
    token:
      scheme: bearer
      type: http
info:
  description: Manages the tenants, providers, API keys, usage and cluster of a Bulkhead gateway. Authenticate with the admin token or an SSO token. Errors are problem documents (RFC 9457).
  title: Bulkhead admin API
  version: v1
openapi: 3.1.0
paths:
  /admin/v1/activity:
    get:
      description: |-
        Sends the request rates, usage and limits of the busiest tenants every two seconds.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: watch-activity
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - explode: false
          in: query
          name: tenant
          schema:
            maxLength: 63
            type: string
        - description: Maximum number of tenants in a frame.
          explode: false
          in: query
          name: rows
          schema:
            default: 20
            description: Maximum number of tenants in a frame.
            format: int64
            maximum: 100
            minimum: 1
            type: integer
        - description: Number of frames. They are sent two seconds apart.
          explode: false
          in: query
          name: frames
          schema:
            default: 1
            description: Number of frames. They are sent two seconds apart.
            format: int64
            maximum: 30
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/Activity"
          description: One frame per line.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Stream live activity
      tags:
        - Usage and limits
      x-order: 6
  /admin/v1/alert-rules/{name}/test:
    post:
      description: |-
        Sends a test message to the destination of an AlertRule.

        Required role: platform-admin, tenant-owner, power-user.
      operationId: test-alert-rule
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: name
          required: true
          schema:
            maxLength: 63
            type: string
        - description: "The tenant that owns the rule. Default: the platform."
          explode: false
          in: query
          name: tenant
          schema:
            description: "The tenant that owns the rule. Default: the platform."
            maxLength: 63
            type: string
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Test an alert rule
      tags:
        - Alerts
      x-order: 2
  /admin/v1/alerts:
    get:
      description: |-
        Returns the alerts of the last 40 days, newest first.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: list-alerts
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                items:
                  $ref: "#/components/schemas/Alert"
                type:
                  - array
                  - "null"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List alerts
      tags:
        - Alerts
      x-order: 0
  /admin/v1/apply:
    post:
      description: |-
        Creates or updates all objects, or none if one is invalid, and responds when every node enforces the change. Applying the same objects again changes nothing. With dry_run, it only returns the plan.

        Required role: platform-admin, tenant-owner, power-user.
      operationId: apply
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Apply"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Applied"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Apply manifests atomically
      tags:
        - Configuration
      x-order: 0
  /admin/v1/audit:
    get:
      description: |-
        Streams the matching records, newest first. The default is the platform's audit log.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: audit
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Select this tenant's audit log.
          explode: false
          in: query
          name: tenant
          schema:
            description: Select this tenant's audit log.
            maxLength: 63
            type: string
        - description: "Select the audit log by name: platform or tenant/NAME."
          explode: false
          in: query
          name: log
          schema:
            description: "Select the audit log by name: platform or tenant/NAME."
            maxLength: 80
            type: string
        - description: Only records with a higher seq. Use it to poll for new records.
          explode: false
          in: query
          name: after
          schema:
            description: Only records with a higher seq. Use it to poll for new records.
            format: int64
            minimum: 0
            type: integer
        - description: Only records with a lower seq. Use it to get the next page.
          explode: false
          in: query
          name: before
          schema:
            description: Only records with a lower seq. Use it to get the next page.
            format: int64
            minimum: 0
            type: integer
        - description: Only records at or after this time.
          explode: false
          in: query
          name: from
          schema:
            description: Only records at or after this time.
            format: date-time
            type: string
        - description: Only records before this time.
          explode: false
          in: query
          name: to
          schema:
            description: Only records before this time.
            format: date-time
            type: string
        - explode: false
          in: query
          name: action
          schema:
            maxLength: 128
            type: string
        - description: Subject, email address or client address.
          explode: false
          in: query
          name: actor
          schema:
            description: Subject, email address or client address.
            maxLength: 256
            type: string
        - explode: false
          in: query
          name: object
          schema:
            maxLength: 256
            type: string
        - explode: false
          in: query
          name: result
          schema:
            enum:
              - pending
              - done
              - denied
              - failed
              - unknown
            type: string
        - explode: false
          in: query
          name: request
          schema:
            maxLength: 64
            type: string
        - description: Only the outcomes of changes, without intents and reads.
          explode: false
          in: query
          name: changes
          schema:
            description: Only the outcomes of changes, without intents and reads.
            type: boolean
        - description: "Return only this many of the newest records. Default: all."
          explode: false
          in: query
          name: limit
          schema:
            description: "Return only this many of the newest records. Default: all."
            format: int64
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/Record"
          description: One record per line.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Search an audit log
      tags:
        - Audit log
      x-order: 0
  /admin/v1/audit/export:
    get:
      description: |-
        Streams all records with their checkpoints, for offline verification. The default is the platform's audit log.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: export-audit
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Select this tenant's audit log.
          explode: false
          in: query
          name: tenant
          schema:
            description: Select this tenant's audit log.
            maxLength: 63
            type: string
        - description: "Select the audit log by name: platform or tenant/NAME."
          explode: false
          in: query
          name: log
          schema:
            description: "Select the audit log by name: platform or tenant/NAME."
            maxLength: 80
            type: string
      responses:
        "200":
          content:
            application/x-ndjson: {}
          description: The records with their signed checkpoints.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Export an audit log
      tags:
        - Audit log
      x-order: 2
  /admin/v1/audit/key:
    get:
      description: |-
        Returns the public key that verifies checkpoints, exports and statements.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: audit-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/AuditKey"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the verification key
      tags:
        - Audit log
      x-order: 3
  /admin/v1/audit/verify:
    get:
      description: |-
        Checks this node's replica against its hash chain and signed checkpoints. The default is all audit logs.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: verify-audit
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Select this tenant's audit log.
          explode: false
          in: query
          name: tenant
          schema:
            description: Select this tenant's audit log.
            maxLength: 63
            type: string
        - description: "Select the audit log by name: platform or tenant/NAME."
          explode: false
          in: query
          name: log
          schema:
            description: "Select the audit log by name: platform or tenant/NAME."
            maxLength: 80
            type: string
      responses:
        "200":
          content:
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/LogReport"
          description: One log per line, and then a summary with end and ok.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Verify audit logs
      tags:
        - Audit log
      x-order: 1
  /admin/v1/available-models:
    get:
      description: |-
        Returns the model names that clients can call, with providers, context windows, capabilities and effective prices.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: list-available-models
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: only the models that the platform offers to all tenants."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: only the models that the platform offers to all tenants."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/AvailableModels"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List available models
      tags:
        - Billing
      x-order: 0
  /admin/v1/cluster:
    get:
      description: |-
        Returns the members, the leader, the failure tolerance and the placement of tenants.

        Required role: platform-admin, auditor (of the platform).
      operationId: cluster-status
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterStatus"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the cluster status
      tags:
        - Cluster
      x-order: 1
  /admin/v1/cluster/nodes/{id}:
    delete:
      description: |-
        Removes the node from the cluster permanently.

        Required role: platform-admin.
      operationId: remove-node
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 63
            type: string
        - description: Remove the node even if journals lose the majority of their replicas. Records that only the lost replicas held are discarded.
          explode: false
          in: query
          name: accept_loss
          schema:
            description: Remove the node even if journals lose the majority of their replicas. Records that only the lost replicas held are discarded.
            type: boolean
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Remove a node
      tags:
        - Cluster
      x-order: 5
  /admin/v1/cluster/nodes/{id}/drain:
    post:
      description: |-
        Starts or stops moving the node's tenants to other nodes.

        Required role: platform-admin.
      operationId: drain-node
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 63
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Drain"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NodeStatus"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Drain a node
      tags:
        - Cluster
      x-order: 3
  /admin/v1/cluster/rekey:
    post:
      description: |-
        Encrypts every stored secret again with the first key in the nodes' key files.

        Required role: platform-admin.
      operationId: rekey-cluster
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Rekeyed"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Rotate the cluster key
      tags:
        - Backup and restore
      x-order: 5
  /admin/v1/cluster/shares:
    put:
      description: |-
        Sends key shares from an escrow file to the members.

        Required role: platform-admin.
      operationId: restore-shares
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/RestoreShares"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SharesRestored"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Restore key shares
      tags:
        - Backup and restore
      x-order: 4
  /admin/v1/cluster/shares/escrow:
    post:
      description: |-
        Returns the tenants' key shares as an encrypted escrow file.

        Required role: platform-admin.
      operationId: save-shares
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/SaveShares"
        required: true
      responses:
        "200":
          content:
            application/octet-stream: {}
          description: An age-encrypted file.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Download the key shares
      tags:
        - Backup and restore
      x-order: 3
  /admin/v1/cluster/snapshot:
    get:
      description: |-
        The snapshot has the replicated state, but neither the cluster key nor the key shares.

        Required role: platform-admin.
      operationId: save-snapshot
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
      responses:
        "200":
          content:
            application/octet-stream: {}
          description: The snapshot.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Download a snapshot
      tags:
        - Backup and restore
      x-order: 0
    put:
      description: |-
        Replaces the state of all members.

        Required role: platform-admin.
      operationId: restore-snapshot
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - description: Restore only if the snapshot and the current objects and keys are those of the drill that returned this digest.
          explode: false
          in: query
          name: plan_digest
          schema:
            description: Restore only if the snapshot and the current objects and keys are those of the drill that returned this digest.
            maxLength: 64
            type: string
      requestBody:
        content:
          application/octet-stream: {}
        description: The snapshot.
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SnapshotRestored"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Restore a snapshot
      tags:
        - Backup and restore
      x-order: 2
  /admin/v1/cluster/snapshot/drill:
    post:
      description: |-
        Reports the effects that restoring the snapshot would have, and changes nothing.

        Required role: platform-admin.
      operationId: drill-snapshot
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/octet-stream: {}
        description: The snapshot.
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SnapshotDrill"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Test a restore
      tags:
        - Backup and restore
      x-order: 1
  /admin/v1/cluster/tokens:
    post:
      description: |-
        One node can join the cluster with the token.

        Required role: platform-admin.
      operationId: create-join-token
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/CreateJoinToken"
        required: true
      responses:
        "201":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/JoinToken"
          description: Created
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Create a join token
      tags:
        - Cluster
      x-order: 2
  /admin/v1/cluster/transfer:
    post:
      description: |-
        Makes another voter the Raft leader.

        Required role: platform-admin.
      operationId: transfer-leadership
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Transfer"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Transferred"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Transfer leadership
      tags:
        - Cluster
      x-order: 4
  /admin/v1/console/links:
    post:
      description: |-
        The link signs one browser in to this node's console as the caller.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: console-link
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ConsoleLink"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Create a console sign-in link
      tags:
        - Authentication
      x-order: 2
  /admin/v1/corrections:
    post:
      description: |-
        Adds a charge or a refund for one day. It appears on the current month's statement.

        Required role: platform-admin.
      operationId: correct-charge
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ChargeCorrection"
        required: true
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Correct a charge
      tags:
        - Billing
      x-order: 6
  /admin/v1/erasures:
    get:
      description: |-
        Returns running and finished erasures.

        Required role: platform-admin, auditor (of the platform).
      operationId: list-erasures
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Erasures"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List erasures
      tags:
        - Tenant deletion
      x-order: 3
  /admin/v1/gpus:
    get:
      description: |-
        Returns the hardware that the nodes offer to model servers, and its allocations.

        Required role: platform-admin, auditor (of the platform).
      operationId: list-gpus
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Hardware"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List GPUs
      tags:
        - GPUs and hosted models
      x-order: 0
  /admin/v1/keys:
    get:
      description: |-
        Returns active, expired and revoked keys with their last use, but without their secrets.

        Required role: platform-admin, tenant-owner, power-user (outside production, and own keys), user (own keys), auditor.
      operationId: list-keys
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Keys"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List API keys
      tags:
        - API keys
      x-order: 1
    post:
      description: |-
        The key, or a one-time link to it, is shown only in this response.

        Required role: platform-admin, tenant-owner, power-user (outside production), user (own keys).
      operationId: create-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/CreateKey"
        required: true
      responses:
        "201":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/KeyCreated"
          description: Created
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Create an API key
      tags:
        - API keys
      x-order: 0
  /admin/v1/keys/revoke:
    post:
      description: |-
        Revokes the keys of a user or a service account. With dry_run, it only lists them.

        Required role: platform-admin, tenant-owner.
      operationId: revoke-keys
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/RevokeKeys"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/RevokedKeys"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Revoke API keys in bulk
      tags:
        - API keys
      x-order: 7
  /admin/v1/keys/rotations:
    get:
      description: |-
        Returns the rotated and imported keys that are still valid, and whether they are in use.

        Required role: platform-admin, tenant-owner, power-user (outside production, and own keys), user (own keys), auditor.
      operationId: key-rotations
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Rotations"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List rotations in progress
      tags:
        - API keys
      x-order: 3
  /admin/v1/keys/{id}/resume:
    post:
      description: |-
        All nodes accept the suspended key again.

        Required role: platform-admin, tenant-owner, power-user (outside production).
      operationId: resume-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 64
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Key"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Resume an API key
      tags:
        - API keys
      x-order: 5
  /admin/v1/keys/{id}/revoke:
    post:
      description: |-
        All nodes reject the key before the response is sent. This cannot be undone.

        Required role: platform-admin, tenant-owner, power-user (outside production), user (own keys).
      operationId: revoke-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 64
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Key"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Revoke an API key
      tags:
        - API keys
      x-order: 6
  /admin/v1/keys/{id}/rotate:
    post:
      description: |-
        Creates a successor with the same restrictions. The old key stays valid for overlap_seconds.

        Required role: platform-admin, tenant-owner, power-user (outside production), user (own keys).
      operationId: rotate-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 64
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/RotateKey"
      responses:
        "201":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/KeyCreated"
          description: Created
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Rotate an API key
      tags:
        - API keys
      x-order: 2
  /admin/v1/keys/{id}/suspend:
    post:
      description: |-
        All nodes reject the key until it is resumed.

        Required role: platform-admin, tenant-owner, power-user (outside production).
      operationId: suspend-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 64
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Key"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Suspend an API key
      tags:
        - API keys
      x-order: 4
  /admin/v1/latency:
    get:
      description: |-
        Returns the median and the 99th percentile of recent requests.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: latency
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Latency"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get latency percentiles
      tags:
        - Usage and limits
      x-order: 5
  /admin/v1/launches:
    post:
      description: |-
        Allows long-lived API keys in those environments of the project that require the launch check.

        Required role: platform-admin, tenant-owner.
      operationId: pass-launch
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Launch"
        required: true
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Record a passed launch check
      tags:
        - API keys
      x-order: 10
  /admin/v1/limits:
    get:
      description: |-
        Returns the limits that apply to a tenant's requests with their use, closest to exhaustion first.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: limits
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - explode: false
          in: query
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: project
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: env
          schema:
            enum:
              - prod
              - test
              - sandbox
            type: string
        - explode: false
          in: query
          name: service_account
          schema:
            maxLength: 63
            type: string
        - description: ID of a key. Lists the limits that apply to its requests.
          explode: false
          in: query
          name: key
          schema:
            description: ID of a key. Lists the limits that apply to its requests.
            maxLength: 64
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                items:
                  $ref: "#/components/schemas/LimitStatus"
                type:
                  - array
                  - "null"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List rate limits and budgets
      tags:
        - Usage and limits
      x-order: 3
  /admin/v1/logs:
    get:
      description: |-
        Streams the matching requests, newest first, optionally with their prompts and responses.

        Required role: tenant-owner, power-user (outside production), or a grant from the owner (bulkhead grant create).
      operationId: logs
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - explode: false
          in: query
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
        - description: Only requests with this ID or ID prefix.
          explode: false
          in: query
          name: request
          schema:
            description: Only requests with this ID or ID prefix.
            maxLength: 64
            type: string
        - explode: false
          in: query
          name: project
          schema:
            maxLength: 63
            type: string
        - description: Only the environment with this name. Required of callers who may not read all environments.
          explode: false
          in: query
          name: env
          schema:
            description: Only the environment with this name. Required of callers who may not read all environments.
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: service_account
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: key
          schema:
            maxLength: 64
            type: string
        - explode: false
          in: query
          name: model
          schema:
            maxLength: 128
            type: string
        - explode: false
          in: query
          name: user
          schema:
            maxLength: 256
            type: string
        - explode: false
          in: query
          name: outcome
          schema:
            enum:
              - served
              - failed
              - timed_out
              - cancelled
              - refused_limit
              - refused_policy
              - refused_auth
            type: string
        - description: Only requests that were neither served nor canceled by the client.
          explode: false
          in: query
          name: failed
          schema:
            description: Only requests that were neither served nor canceled by the client.
            type: boolean
        - description: Send the most recent lines, oldest first, and then each new line.
          explode: false
          in: query
          name: follow
          schema:
            description: Send the most recent lines, oldest first, and then each new line.
            type: boolean
        - description: Only requests at or after this time.
          explode: false
          in: query
          name: from
          schema:
            description: Only requests at or after this time.
            format: date-time
            type: string
        - description: Only requests before this time.
          explode: false
          in: query
          name: to
          schema:
            description: Only requests before this time.
            format: date-time
            type: string
        - description: Only requests with a lower seq. Use it to get the next page.
          explode: false
          in: query
          name: before
          schema:
            description: Only requests with a lower seq. Use it to get the next page.
            format: int64
            minimum: 0
            type: integer
        - description: Include prompts and responses, if the environment logs them.
          explode: false
          in: query
          name: content
          schema:
            description: Include prompts and responses, if the environment logs them.
            type: boolean
        - description: Only requests whose logged prompt or response contains these whole words in this order, ignoring case.
          explode: false
          in: query
          name: grep
          schema:
            description: Only requests whose logged prompt or response contains these whole words in this order, ignoring case.
            maxLength: 256
            type: string
        - description: "Return only this many of the newest requests. Default: all."
          explode: false
          in: query
          name: limit
          schema:
            description: "Return only this many of the newest requests. Default: all."
            format: int64
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/LogLine"
          description: One request per line.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Search a tenant's request log
      tags:
        - Request log
      x-order: 0
  /admin/v1/models:
    get:
      description: |-
        Returns the status of a tenant's model servers.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: list-models
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - explode: false
          in: query
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HostedModels"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List hosted models
      tags:
        - GPUs and hosted models
      x-order: 3
  /admin/v1/models/{model}/output:
    get:
      description: |-
        Returns the recent output of a hosted model's servers.

        Required role: tenant-owner, power-user, or a grant from the owner (bulkhead grant create).
      operationId: model-output
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: model
          required: true
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HostedModels"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get a model server's output
      tags:
        - GPUs and hosted models
      x-order: 4
  /admin/v1/objects:
    delete:
      description: |-
        Returns the plan of the deletion. Fails if another object or an API key that is not revoked refers to the object.

        Required role: platform-admin, tenant-owner, power-user.
      operationId: delete-object
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - description: Only return the plan.
          explode: false
          in: query
          name: dry_run
          schema:
            description: Only return the plan.
            type: boolean
        - description: Only return the plan if it would remove a price that is in use.
          explode: false
          in: query
          name: dry_run_if_destructive
          schema:
            description: Only return the plan if it would remove a price that is in use.
            type: boolean
        - description: Proceed only if the plan is still that of the dry run that returned this digest.
          explode: false
          in: query
          name: plan_digest
          schema:
            description: Proceed only if the plan is still that of the dry run that returned this digest.
            maxLength: 64
            type: string
        - explode: false
          in: query
          name: kind
          required: true
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: tenant
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: project
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: name
          required: true
          schema:
            maxLength: 256
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Applied"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Delete an object
      tags:
        - Configuration
      x-order: 2
    get:
      description: |-
        Returns the manifests that the caller may see, without credentials. They are valid input for apply.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: list-objects
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Only objects of this kind, such as Tenant.
          explode: false
          in: query
          name: kind
          schema:
            description: Only objects of this kind, such as Tenant.
            maxLength: 63
            type: string
        - description: Only this tenant and its objects.
          explode: false
          in: query
          name: tenant
          schema:
            description: Only this tenant and its objects.
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: project
          schema:
            maxLength: 63
            type: string
        - explode: false
          in: query
          name: name
          schema:
            maxLength: 256
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Objects"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List objects
      tags:
        - Configuration
      x-order: 1
  /admin/v1/orphans:
    get:
      description: |-
        Finds API keys, service accounts and tenants that are unused or have no valid owner, or everything that one user owns.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: list-orphans
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
        - description: List everything that this user owns instead, so that it can be handed over.
          explode: false
          in: query
          name: owner
          schema:
            description: List everything that this user owns instead, so that it can be handed over.
            maxLength: 254
            type: string
        - description: Number of days without a request after which an item counts as unused.
          explode: false
          in: query
          name: unused_days
          schema:
            default: 90
            description: Number of days without a request after which an item counts as unused.
            format: int64
            maximum: 3650
            minimum: 0
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Orphans"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List unused and ownerless items
      tags:
        - API keys
      x-order: 9
  /admin/v1/overview:
    get:
      description: |-
        Compares today's spending with yesterday's and with the daily budgets.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: overview
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Overview"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get today's spending
      tags:
        - Usage and limits
      x-order: 4
  /admin/v1/plugins:
    get:
      description: |-
        Returns the name, digest and size of each registered plugin.

        Required role: platform-admin, auditor (of the platform).
      operationId: list-plugins
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Plugins"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List plugins
      tags:
        - Plugins
      x-order: 1
  /admin/v1/plugins/{name}:
    delete:
      description: |-
        Fails if a provider uses the plugin.

        Required role: platform-admin.
      operationId: remove-plugin
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: name
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Remove a plugin
      tags:
        - Plugins
      x-order: 2
    put:
      description: |-
        Stores the binary and registers it by its SHA-256 digest.

        Required role: platform-admin.
      operationId: add-plugin
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: name
          required: true
          schema:
            maxLength: 63
            type: string
      requestBody:
        content:
          application/octet-stream: {}
        description: A static Linux binary of at most 268435456 bytes.
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/RegisteredPlugin"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Upload a plugin
      tags:
        - Plugins
      x-order: 0
  /admin/v1/prices:
    get:
      description: |-
        Returns the versions of the price books, newest first.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: list-prices
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Only this tenant's own price books.
          explode: false
          in: query
          name: tenant
          schema:
            description: Only this tenant's own price books.
            maxLength: 63
            type: string
        - description: Only this version (NAME@NUMBER, as in receipts), with its prices. NAME alone selects the newest version, and catalog the built-in list prices.
          explode: false
          in: query
          name: version
          schema:
            description: Only this version (NAME@NUMBER, as in receipts), with its prices. NAME alone selects the newest version, and catalog the built-in list prices.
            maxLength: 256
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                items:
                  $ref: "#/components/schemas/PriceBookVersion"
                type:
                  - array
                  - "null"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List price book versions
      tags:
        - Billing
      x-order: 2
  /admin/v1/prices/effective:
    get:
      description: |-
        Returns the current and future prices of models, each with its source: a price book, the catalog, or a free provider.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: list-effective-prices
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Only the providers that this tenant owns or can call.
          explode: false
          in: query
          name: tenant
          schema:
            description: Only the providers that this tenant owns or can call.
            maxLength: 63
            type: string
        - description: Only providers of this name.
          explode: false
          in: query
          name: provider
          schema:
            description: Only providers of this name.
            maxLength: 63
            type: string
        - description: Only this model of the provider, or a prefix followed by *.
          explode: false
          in: query
          name: model
          schema:
            description: Only this model of the provider, or a prefix followed by *.
            maxLength: 256
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/EffectivePrices"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List effective prices
      tags:
        - Billing
      x-order: 1
  /admin/v1/receipts/{tenant}/{request}:
    get:
      description: |-
        Returns the receipt of a request with the proof that the signed log includes it.

        Required role: tenant-owner, or a grant from the owner (bulkhead grant create).
      operationId: get-receipt
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
        - description: ID of the request.
          in: path
          name: request
          required: true
          schema:
            description: ID of the request.
            maxLength: 64
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ReceiptProof"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get a receipt
      tags:
        - Billing
      x-order: 5
  /admin/v1/requests:
    get:
      description: |-
        Returns requests newest first, without users, costs and content.

        Required role: platform-admin, auditor (of the platform).
      operationId: list-requests
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Only this tenant's requests.
          explode: false
          in: query
          name: tenant
          schema:
            description: Only this tenant's requests.
            maxLength: 63
            type: string
        - description: Query only the 16 most recently active tenants, so that other workers keep hibernating. Ignored if tenant or request is set.
          explode: false
          in: query
          name: recent
          schema:
            description: Query only the 16 most recently active tenants, so that other workers keep hibernating. Ignored if tenant or request is set.
            type: boolean
        - explode: false
          in: query
          name: env
          schema:
            enum:
              - prod
              - test
              - sandbox
            type: string
        - explode: false
          in: query
          name: model
          schema:
            maxLength: 128
            type: string
        - description: Only requests with this ID or ID prefix.
          explode: false
          in: query
          name: request
          schema:
            description: Only requests with this ID or ID prefix.
            maxLength: 64
            type: string
        - description: Only requests that were neither served nor canceled by the client.
          explode: false
          in: query
          name: failed
          schema:
            description: Only requests that were neither served nor canceled by the client.
            type: boolean
        - description: "Only requests at or after this time. Default: an hour ago, or the time in the request ID."
          explode: false
          in: query
          name: from
          schema:
            description: "Only requests at or after this time. Default: an hour ago, or the time in the request ID."
            format: date-time
            type: string
        - description: Only requests before this time.
          explode: false
          in: query
          name: to
          schema:
            description: Only requests before this time.
            format: date-time
            type: string
        - description: Return only this many of the newest requests.
          explode: false
          in: query
          name: limit
          schema:
            default: 1000
            description: Return only this many of the newest requests.
            format: int64
            maximum: 10000
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Requests"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List requests across tenants
      tags:
        - Request log
      x-order: 1
  /admin/v1/requests/follow:
    get:
      description: |-
        Streams recent requests, oldest first, and then new ones, without users, costs and content.

        Required role: platform-admin, auditor (of the platform).
      operationId: follow-requests
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: Only this tenant's requests.
          explode: false
          in: query
          name: tenant
          schema:
            description: Only this tenant's requests.
            maxLength: 63
            type: string
        - description: Query only the 16 most recently active tenants, so that other workers keep hibernating. Ignored if tenant or request is set.
          explode: false
          in: query
          name: recent
          schema:
            description: Query only the 16 most recently active tenants, so that other workers keep hibernating. Ignored if tenant or request is set.
            type: boolean
        - explode: false
          in: query
          name: env
          schema:
            enum:
              - prod
              - test
              - sandbox
            type: string
        - explode: false
          in: query
          name: model
          schema:
            maxLength: 128
            type: string
        - description: Only requests with this ID or ID prefix.
          explode: false
          in: query
          name: request
          schema:
            description: Only requests with this ID or ID prefix.
            maxLength: 64
            type: string
        - description: Only requests that were neither served nor canceled by the client.
          explode: false
          in: query
          name: failed
          schema:
            description: Only requests that were neither served nor canceled by the client.
            type: boolean
        - description: "Only requests at or after this time. Default: an hour ago, or the time in the request ID."
          explode: false
          in: query
          name: from
          schema:
            description: "Only requests at or after this time. Default: an hour ago, or the time in the request ID."
            format: date-time
            type: string
        - description: Only requests before this time.
          explode: false
          in: query
          name: to
          schema:
            description: Only requests before this time.
            format: date-time
            type: string
        - description: Return only this many of the newest requests.
          explode: false
          in: query
          name: limit
          schema:
            default: 1000
            description: Return only this many of the newest requests.
            format: int64
            maximum: 10000
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/RequestLine"
          description: One request per line.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Follow requests across tenants
      tags:
        - Request log
      x-order: 2
  /admin/v1/sealing-key:
    get:
      description: |-
        Returns the public key with which the CLI and Terraform encrypt credentials before they send them. Other clients send credential.value instead.

        Required role: platform-admin, tenant-owner, auditor (of the platform).
      operationId: sealing-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SealingKey"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the sealing key
      tags:
        - Configuration
      x-order: 3
  /admin/v1/sign-in:
    get:
      description: |-
        Returns the OIDC settings that a client needs to sign in.

        Required role: none, and no token.
      operationId: sign-in
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SignIn"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      security:
        - {}
      summary: List identity providers
      tags:
        - Authentication
      x-order: 0
  /admin/v1/slices:
    get:
      description: |-
        Returns the state and the placement of each SliceClaim.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: list-slices
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Slices"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List slice claims
      tags:
        - GPUs and hosted models
      x-order: 1
  /admin/v1/slices/plan:
    post:
      description: |-
        Reports where claims would fit and which slices would have to move, and changes nothing.

        Required role: platform-admin.
      operationId: plan-slices
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Objects"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SlicePlan"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Plan slice claims
      tags:
        - GPUs and hosted models
      x-order: 2
  /admin/v1/statements:
    get:
      description: |-
        Returns the closed months of each tenant.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: list-statements
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                items:
                  $ref: "#/components/schemas/ClosedMonth"
                type:
                  - array
                  - "null"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List statements
      tags:
        - Billing
      x-order: 3
  /admin/v1/statements/{tenant}/{month}:
    get:
      description: |-
        Returns a tenant's signed statement for one month, which can be verified offline.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: get-statement
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
        - description: YYYY-MM
          in: path
          name: month
          required: true
          schema:
            description: YYYY-MM
            pattern: ^[0-9]{4}-[0-9]{2}$
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Statement"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get a statement
      tags:
        - Billing
      x-order: 4
  /admin/v1/status:
    get:
      description: |-
        Returns the version and health of the node that responds.

        Required role: platform-admin, auditor (of the platform).
      operationId: status
      parameters:
        - description: Also compute a hash of the applied state, which can be slow.
          explode: false
          in: query
          name: digest
          schema:
            description: Also compute a hash of the applied state, which can be slow.
            type: boolean
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Status"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the node status
      tags:
        - Cluster
      x-order: 0
  /admin/v1/tenants:
    get:
      description: |-
        Returns the node and the state of each tenant, sorted by name.

        Required role: platform-admin, auditor (of the platform).
      operationId: list-tenants
      parameters:
        - description: Only names that contain this text.
          explode: false
          in: query
          name: search
          schema:
            description: Only names that contain this text.
            maxLength: 63
            type: string
        - description: Only names that sort after this one. Use it to get the next page.
          explode: false
          in: query
          name: after
          schema:
            description: Only names that sort after this one. Use it to get the next page.
            maxLength: 63
            type: string
        - description: "Maximum number of tenants. Default: all."
          explode: false
          in: query
          name: limit
          schema:
            description: "Maximum number of tenants. Default: all."
            format: int64
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Tenants"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List tenants
      tags:
        - Tenants
      x-order: 0
  /admin/v1/tenants/{tenant}/alerts/{id}/ack:
    post:
      description: |-
        Also lifts the limits that the alert imposed.

        Required role: platform-admin, tenant-owner, power-user.
      operationId: ack-alert
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 64
            type: string
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Acknowledge an alert
      tags:
        - Alerts
      x-order: 1
  /admin/v1/tenants/{tenant}/certificate:
    get:
      description: |-
        Returns the signed certificate that the tenant's data was destroyed.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: show-certificate
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Certificate"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the erasure certificate
      tags:
        - Tenant deletion
      x-order: 7
  /admin/v1/tenants/{tenant}/digest:
    get:
      description: |-
        Returns the report that an AlertRule can send to the tenant's owner.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: usage-digest
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Digest"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the daily usage report
      tags:
        - Usage and limits
      x-order: 2
  /admin/v1/tenants/{tenant}/erasure:
    delete:
      description: |-
        Works only until the erasure starts to destroy data. API keys stay revoked.

        Required role: platform-admin.
      operationId: cancel-erasure
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Cancel an erasure
      tags:
        - Tenant deletion
      x-order: 2
    get:
      description: |-
        Returns how much data the tenant has and the progress of its erasure.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: show-erasure
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErasureStatus"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the erasure status
      tags:
        - Tenant deletion
      x-order: 1
    post:
      description: |-
        Revokes the tenant's API keys and starts erasing its data, or returns the erasure that is in progress.

        Required role: platform-admin.
      operationId: erase-tenant
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/BeginErasure"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Erasure"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Erase a tenant
      tags:
        - Tenant deletion
      x-order: 0
  /admin/v1/tenants/{tenant}/export:
    get:
      description: |-
        Downloads a tar archive that is encrypted to an age public key.

        Required role: tenant-owner, or a grant from the owner (bulkhead grant create).
      operationId: export-tenant
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
        - description: The age public key (age1...) to which the archive is encrypted.
          explode: false
          in: query
          name: recipient
          required: true
          schema:
            description: The age public key (age1...) to which the archive is encrypted.
            maxLength: 256
            type: string
      responses:
        "200":
          content:
            application/octet-stream: {}
          description: The archive. A truncated archive fails to decrypt.
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Export a tenant's data
      tags:
        - Tenant deletion
      x-order: 5
    post:
      description: |-
        Confirms that the archive for which an erasure waits was downloaded completely.

        Required role: tenant-owner.
      operationId: confirm-export
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ConfirmExport"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Erasure"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Confirm an export
      tags:
        - Tenant deletion
      x-order: 6
  /admin/v1/tenants/{tenant}/grants:
    get:
      description: |-
        Returns the tenant's active and expired grants.

        Required role: platform-admin, tenant-owner, auditor.
      operationId: list-grants
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Grants"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: List grants
      tags:
        - Request log
      x-order: 4
    post:
      description: |-
        Lets a user read the tenant's request log for a limited time.

        Required role: tenant-owner.
      operationId: create-grant
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/CreateGrant"
        required: true
      responses:
        "201":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Grant"
          description: Created
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Grant access to the request log
      tags:
        - Request log
      x-order: 3
  /admin/v1/tenants/{tenant}/grants/{id}:
    delete:
      description: |-
        Ends a grant before it expires.

        Required role: tenant-owner.
      operationId: revoke-grant
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
        - in: path
          name: id
          required: true
          schema:
            maxLength: 64
            type: string
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Revoke a grant
      tags:
        - Request log
      x-order: 5
  /admin/v1/tenants/{tenant}/hold:
    post:
      description: |-
        A tenant under legal hold cannot be erased, and log retention deletes none of its requests.

        Required role: platform-admin.
      operationId: hold-tenant
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/HoldTenant"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErasureStatus"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Place or release a legal hold
      tags:
        - Tenant deletion
      x-order: 4
  /admin/v1/tenants/{tenant}/renew:
    post:
      description: |-
        Discards a lost or damaged journal, including the request log, and starts an empty one.

        Required role: platform-admin.
      operationId: renew-log
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/TenantState"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Reset a tenant's journal
      tags:
        - Tenants
      x-order: 4
  /admin/v1/tenants/{tenant}/resume:
    post:
      description: |-
        Serves the requests of a suspended tenant again.

        Required role: platform-admin.
      operationId: resume-tenant
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/TenantState"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Resume a tenant
      tags:
        - Tenants
      x-order: 3
  /admin/v1/tenants/{tenant}/suspend:
    post:
      description: |-
        Rejects all requests of the tenant and stops its worker. Its keys and data are kept.

        Required role: platform-admin.
      operationId: suspend-tenant
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/TenantState"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Suspend a tenant
      tags:
        - Tenants
      x-order: 2
  /admin/v1/tenants/{tenant}/worker:
    get:
      description: |-
        Returns the state, memory and sandbox layers of the worker without starting it.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: show-worker
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - in: path
          name: tenant
          required: true
          schema:
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Worker"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get a tenant's worker status
      tags:
        - Tenants
      x-order: 1
  /admin/v1/unwrap:
    post:
      description: |-
        Exchanges the token of the link for the API key. The token works once and is the only credential needed.

        Required role: none, and no token.
      operationId: unwrap-key
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Unwrap"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Unwrapped"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      security:
        - {}
      summary: Redeem a one-time key link
      tags:
        - API keys
      x-order: 8
  /admin/v1/usage:
    get:
      description: |-
        Sums requests, tokens and cost, grouped by the given dimensions.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: usage-report
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Start on the first day of this period, in the tenant's time zone: today, yesterday, week, month, 2026, 2026-11, 2026-W48 or 2026-11-30."
          explode: false
          in: query
          name: from
          schema:
            description: "Start on the first day of this period, in the tenant's time zone: today, yesterday, week, month, 2026, 2026-11, 2026-W48 or 2026-11-30."
            maxLength: 10
            type: string
        - description: End on the last day of this period.
          explode: false
          in: query
          name: to
          schema:
            description: End on the last day of this period.
            maxLength: 10
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
        - description: "Comma-separated dimensions to group by. Default: one total."
          explode: false
          in: query
          name: by
          schema:
            description: "Comma-separated dimensions to group by. Default: one total."
            maxLength: 256
            type: string
        - description: "Numeric column to sort by, in descending order. Default: sort by the dimensions."
          explode: false
          in: query
          name: sort
          schema:
            description: "Numeric column to sort by, in descending order. Default: sort by the dimensions."
            maxLength: 64
            type: string
        - description: Count days in UTC instead of the tenant's time zone.
          explode: false
          in: query
          name: utc
          schema:
            description: Count days in UTC instead of the tenant's time zone.
            type: boolean
        - description: Add the owner of each row and its cost in the previous period. That is the previous day, week or month if rows are grouped by it, and otherwise the same number of days or whole months.
          explode: false
          in: query
          name: compare
          schema:
            description: Add the owner of each row and its cost in the previous period. That is the previous day, week or month if rows are grouped by it, and otherwise the same number of days or whole months.
            type: boolean
      responses:
        "200":
          content:
            application/json:
              schema:
                items:
                  description: The requested dimensions, followed by the totals. Amounts of money are decimal strings.
                  properties:
                    audio_input_tokens:
                      type: integer
                    audio_output_tokens:
                      type: integer
                    audio_seconds:
                      type: integer
                    cache_read_tokens:
                      type: integer
                    cache_write_hour_tokens:
                      type: integer
                    cache_write_tokens:
                      type: integer
                    cancelled:
                      type: integer
                    characters:
                      type: integer
                    corrections:
                      type: string
                    cost:
                      type: string
                    cost_before:
                      type: string
                    cost_center:
                      type: string
                    currency:
                      type: string
                    day:
                      type: string
                    env:
                      type: string
                    estimated_tokens:
                      type: integer
                    failed:
                      type: integer
                    held_ms:
                      type: integer
                    hosting:
                      type: string
                    hour:
                      type: string
                    image_input_tokens:
                      type: integer
                    image_output_tokens:
                      type: integer
                    images:
                      type: integer
                    input_tokens:
                      type: integer
                    key:
                      type: string
                    model:
                      type: string
                    month:
                      type: string
                    output_tokens:
                      type: integer
                    owner:
                      type: string
                    profile:
                      type: string
                    project:
                      type: string
                    provider:
                      type: string
                    reasoning_tokens:
                      type: integer
                    refused_auth:
                      type: integer
                    refused_limit:
                      type: integer
                    refused_policy:
                      type: integer
                    requests:
                      type: integer
                    retried:
                      type: integer
                    search_units:
                      type: integer
                    served:
                      type: integer
                    service_account:
                      type: string
                    suspect:
                      type: integer
                    tenant:
                      type: string
                    tier:
                      type: string
                    timed_out:
                      type: integer
                    unknown:
                      type: integer
                    unknown_cost:
                      type: string
                    unpriced:
                      type: integer
                    upstream_model:
                      type: string
                    web_searches:
                      type: integer
                    week:
                      type: string
                  type: object
                type:
                  - array
                  - "null"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get a usage report
      tags:
        - Usage and limits
      x-order: 0
  /admin/v1/usage/explain:
    get:
      description: |-
        Lists the causes of the difference to the previous period, largest first.

        Required role: platform-admin, tenant-owner, power-user, user, auditor.
      operationId: usage-explain
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          schema:
            maxLength: 512
            type: string
        - description: "Start on the first day of this period, in the tenant's time zone: today, yesterday, week, month, 2026, 2026-11, 2026-W48 or 2026-11-30."
          explode: false
          in: query
          name: from
          schema:
            description: "Start on the first day of this period, in the tenant's time zone: today, yesterday, week, month, 2026, 2026-11, 2026-W48 or 2026-11-30."
            maxLength: 10
            type: string
        - description: End on the last day of this period.
          explode: false
          in: query
          name: to
          schema:
            description: End on the last day of this period.
            maxLength: 10
            type: string
        - description: "Default: all tenants that the caller may see."
          explode: false
          in: query
          name: tenant
          schema:
            description: "Default: all tenants that the caller may see."
            maxLength: 63
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                items:
                  $ref: "#/components/schemas/CostDriver"
                type:
                  - array
                  - "null"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Explain a change in cost
      tags:
        - Usage and limits
      x-order: 1
  /admin/v1/weights/{name}/files/{sha256}:
    put:
      description: |-
        Stores one file of a model, unless this node already has it.

        Required role: platform-admin.
      operationId: upload-weights
      parameters:
        - description: Reason for the request, which is recorded in the audit log. Required when using a grant.
          in: header
          name: X-Bulkhead-Reason
          required: true
          schema:
            maxLength: 512
            type: string
        - description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
          in: header
          name: Idempotency-Key
          schema:
            description: "Identifies this write. Repeating it with the same key has no further effect. Default: a random key."
            maxLength: 100
            minLength: 8
            pattern: ^[!-~]+$
            type: string
        - in: path
          name: name
          required: true
          schema:
            maxLength: 63
            type: string
        - in: path
          name: sha256
          required: true
          schema:
            pattern: ^[0-9a-f]{64}$
            type: string
        - description: "The tenant that owns the weights. Default: they are available to all tenants."
          explode: false
          in: query
          name: tenant
          schema:
            description: "The tenant that owns the weights. Default: they are available to all tenants."
            maxLength: 63
            type: string
        - description: Size of the body in bytes.
          explode: false
          in: query
          name: size
          required: true
          schema:
            description: Size of the body in bytes.
            format: int64
            minimum: 0
            type: integer
      requestBody:
        content:
          application/octet-stream: {}
        description: The file.
        required: true
      responses:
        "204":
          description: No Content
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Upload a weights file
      tags:
        - GPUs and hosted models
      x-order: 5
  /admin/v1/whoami:
    get:
      description: |-
        Returns the caller's identity, roles and permitted operations.

        Required role: none.
      operationId: whoami
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Whoami"
          description: OK
        "401":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unauthorized
        "422":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Unprocessable Entity
        "500":
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/ErrorModel"
          description: Internal Server Error
      summary: Get the current identity
      tags:
        - Authentication
      x-order: 1
security:
  - token: []
tags:
  - description: Tenants, projects, providers, routes, policies and all other objects are created and changed by applying manifests.
    name: Configuration
  - description: API keys authenticate requests to the inference API. Only their hashes are stored.
    name: API keys
  - description: The runtime state of tenants. To create or change a tenant, apply its manifest.
    name: Tenants
  - description: Export, legal hold and certified erasure of the data of a tenant.
    name: Tenant deletion
  - description: Reports on requests, tokens and cost, and the state of rate limits and budgets.
    name: Usage and limits
  - description: Prices, signed monthly statements and receipts.
    name: Billing
  - description: Alerts about unusual usage and nearly exhausted budgets.
    name: Alerts
  - description: A tenant's request log is readable only by its members and by users to whom its owner has granted access.
    name: Request log
  - description: The tamper-evident record of who did what. The platform and each tenant have their own audit log.
    name: Audit log
  - description: Single sign-on (SSO) and the identity of the caller.
    name: Authentication
  - description: Nodes, Raft membership and leadership.
    name: Cluster
  - description: Snapshots of the replicated state, key shares and the cluster key.
    name: Backup and restore
  - description: GPU slices, model weights and the model servers that run on them.
    name: GPUs and hosted models
  - description: Provider adapters that run in their own processes.
    name: Plugins

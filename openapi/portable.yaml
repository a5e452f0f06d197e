# What the served documents have in another form, because common generators and proxies cannot handle the exact one.
# Lacewing's own code, SDKs and tests use the exact form.
# Each key is the path to a part, with spaces between its steps. The value replaces or adds that part, and null removes it.
# A generated client must accept the error codes of later releases, so no code is an enum.
v2:
  <<: &codes
    components schemas FailureCode enum: null
    components schemas FailureCode x-enum-varnames: null
    components schemas FailureCode minimum: 1
  # ogen cannot tell the two sets of fields apart, so this has both as optional fields.
  components schemas SessionRow x-go-type: null
  components schemas SessionRow allOf:
    - type: object
      required: [client_id, clean_sess, created_at]
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        clean_sess: {type: boolean, description: Whether the session ends with the connection.}
        max_inflight: {$ref: '#/components/schemas/Figure'}
        inflight_queue: {$ref: '#/components/schemas/Figure'}
        message_queue: {$ref: '#/components/schemas/Figure'}
        message_dropped: {$ref: '#/components/schemas/Figure'}
        awaiting_rel: {$ref: '#/components/schemas/Figure'}
        awaiting_ack: {$ref: '#/components/schemas/Figure'}
        awaiting_comp: {$ref: '#/components/schemas/Figure'}
        subscriptions: {$ref: '#/components/schemas/Count'}
        inflight_len: {$ref: '#/components/schemas/Count'}
        mqueue_len: {$ref: '#/components/schemas/Count'}
        mqueue_dropped: {$ref: '#/components/schemas/Count'}
        awaiting_rel_len: {$ref: '#/components/schemas/Count'}
        deliver_msg: {$ref: '#/components/schemas/Count'}
        enqueue_msg: {$ref: '#/components/schemas/Count'}
        created_at: {$ref: '#/components/schemas/LocalTime'}
v3:
  components schemas ResultCode enum: null
  components schemas ResultCode x-enum-varnames: null
  components schemas ParameterFailure properties errorCode enum: null
  components schemas ParameterFailure properties errorCode x-enum-varnames: null
  <<: &metrics
    # Generators merge the branches of a union, where bytes/received and bytes.received become the same name.
    components schemas Metrics:
      type: object
      description: Counters of a node, under the names of `MetricsSlash` or `MetricsDot`.
      additionalProperties: {type: integer, format: int64}
    components schemas Stats:
      type: object
      description: Gauges of a node, under the names of `StatsSlash` or `StatsDot`.
      additionalProperties: {type: integer, format: int64}
    # TypeScript has no type for numbers by name beside a field that is a string.
    components schemas NodeStats: &node_stats
      type: object
      description: The gauges of a node as in `Stats`, and its name in `node`.
      additionalProperties: true
    components schemas StatsOfNode: *node_stats
v3-code:
  <<: [*codes, *metrics]
v4:
  components schemas Client x-go-name: ClientInfo
  components schemas Client x-ogen-name: ClientInfo
v5:
  # Go generators have their own type Client, and ogen has a type for each security scheme.
  components schemas Client x-go-name: ClientInfo
  components schemas Client x-ogen-name: ClientInfo
  components schemas Login x-ogen-name: LoginInfo
  components schemas Figures:
    type: object
    description: Integers by name. The object of one node also has its name in `node`.
    additionalProperties: true
lacewing:
  components schemas Client x-go-name: ClientInfo
  components schemas Client x-ogen-name: ClientInfo
  components schemas AdminUser x-ogen-name: AdminUserInfo
  components schemas Login x-ogen-name: LoginInfo
  components schemas ErrorCode enum: null
  components schemas ErrorCode x-enum-varnames: null
  # A node sends only JSON. For a response with two forms, ogen's type does not say which status it stands for.
  components responses Unauthorized content text/plain: null
  components responses TooMany content text/plain: null
  components schemas Event properties by x-enum-varnames: [EventByClient, EventByBroker, EventByNetwork, EventByOperator]
  # Tools would parse all lines as one JSON value.
  paths /audit/export get responses 200:
    description: The entries, with one `AuditEntry` per line.
    content: {application/x-ndjson: {schema: {type: string, format: binary}}}
node:
  paths /trace get responses 200 content: {application/x-ndjson: {schema: {type: string, format: binary, description: One `TracedPacket` per line.}}}

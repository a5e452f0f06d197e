# Schemas that the served documents have in a simpler form, because common generators and proxies cannot handle the exact one.
# Lacewing's own code, SDKs and tests use the exact form.
# Each key is the path to the part to replace, with spaces between its steps.
v3: &v3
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
v3-code: *v3
v5:
  components schemas Figures:
    type: object
    description: Integers by name. The object of one node also has its name in `node`.
    additionalProperties: true
lacewing:
  # Tools would parse all lines as one JSON value.
  paths /audit/export get responses 200:
    description: The entries, with one `AuditEntry` per line.
    content: {application/x-ndjson: {schema: {type: string, format: binary}}}

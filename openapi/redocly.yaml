# Rules of make lint-openapi.
extends: [recommended]
rules:
  # The licence is named in the documents and stands in the repository; the served pages link to nothing outside.
  info-license-strict: off
  # Schemas are open: members that they do not name are allowed.
  no-invalid-media-type-examples: {severity: error, allowAdditionalProperties: true}
apis:
  v2:
    root: v2.yaml
    rules:
      # nodes/plugins/{name} is only PUT; the paths of the same length below nodes/{node} are only GET.
      no-ambiguous-paths: off
  v3: {root: v3.yaml}
  v3-code: {root: v3-code.yaml}
  node: {root: node.yaml}
  lacewing: {root: lacewing.yaml}

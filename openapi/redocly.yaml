# Rules of make lint-openapi.
extends: [recommended]
rules:
  # The documents name the license without a URL, because the served pages link to nothing external.
  info-license-strict: off
  # Schemas are open: additional fields are allowed.
  no-invalid-media-type-examples: {severity: error, allowAdditionalProperties: true}
apis:
  v2:
    root: v2.yaml
    rules:
      # nodes/plugins/{name} is not ambiguous: it is PUT only, and the similar paths under nodes/{node} are GET only.
      no-ambiguous-paths: off
  v3: {root: v3.yaml}
  v3-code: {root: v3-code.yaml}
  v4: {root: v4.yaml}
  v5: {root: v5.yaml}
  node: {root: node.yaml}
  lacewing: {root: lacewing.yaml}

# Hides parts of lacewing.yaml from the Go generator. It would change the signatures of released methods for the headers.
# Go programs set If-Match with a request editor.
overlay: 1.0.0
x-speakeasy-jsonpath: rfc9535
info: {title: Go code of the Lacewing API, version: 1.0.0}
actions:
  - {target: "$.paths.*.*.parameters[?(@['$ref'] == '#/components/parameters/if_match')]", remove: true}
  - {target: "$.paths.*.*.parameters[?(@['$ref'] == '#/components/parameters/if_none_match')]", remove: true}
  - {target: "$.paths.*.*.responses[?(@.headers.ETag)].headers", remove: true}
  - {target: "$.paths.*.*.responses['412']", remove: true}

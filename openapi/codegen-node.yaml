# oapi-codegen configuration of gen/node. The path is relative to the root of the repository.
package: node
output: gen/node/node.gen.go
generate:
  models: true
  echo-server: true
  strict-server: true
  client: true
  embedded-spec: true
output-options:
  user-templates: {inline.tmpl: openapi/spec.tmpl, client-with-responses.tmpl: openapi/empty.tmpl}
  nullable-type: true
  client-type-name: APIClient

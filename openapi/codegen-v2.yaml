# oapi-codegen configuration of gen/v2. The path is relative to the root of the repository.
package: v2
output: gen/v2/v2.gen.go
generate:
  models: true
  echo-server: true
  strict-server: true
  client: true
  embedded-spec: true
output-options:
  user-templates: {inline.tmpl: openapi/spec.tmpl}
  nullable-type: true
  client-type-name: APIClient

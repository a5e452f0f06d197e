# oapi-codegen configuration of gen/v5. The path is relative to the root of the repository.
package: v5
output: gen/v5/v5.gen.go
generate:
  models: true
  echo-server: true
  strict-server: true
output-options:
  prefer-skip-optional-pointer: true

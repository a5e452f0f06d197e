# oapi-codegen configuration of gen/v4. The path is relative to the root of the repository.
package: v4
output: gen/v4/v4.gen.go
generate:
  models: true
  echo-server: true
  strict-server: true
output-options:
  prefer-skip-optional-pointer: true

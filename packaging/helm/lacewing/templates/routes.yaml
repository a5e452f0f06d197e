{{- $ports := include "lacewing.ports" . | fromYaml }}
{{- range $kind, $routes := .Values.routes }}
{{- range $name, $route := $routes }}
{{- if ne (dig $name "protocol" "" $ports) "TCP" }}{{ fail (printf "routes.%s: no TCP port is named %s" $kind $name) }}{{ end }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: {{ upper $kind }}Route
metadata:
  {{- include "lacewing.metadata" (list $ (print "-" $name)) | nindent 2 }}
spec:
  {{- toYaml $route | nindent 2 }}
  rules:
    - backendRefs:
        - name: {{ include "lacewing.name" $ }}
          port: {{ index $ports $name "port" }}
{{- end }}
{{- end }}

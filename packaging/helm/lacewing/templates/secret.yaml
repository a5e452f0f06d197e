{{- if not .Values.existingSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "lacewing.secret" .) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "lacewing.metadata" (list . "") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep # the volumes survive an uninstall and need the same credentials
data:
  cookie: {{ dig "data" "cookie" (randAlphaNum 48 | b64enc) $old | quote }}
  password: {{ dig "data" "password" (randAlphaNum 24 | b64enc) $old | quote }}
{{- end }}

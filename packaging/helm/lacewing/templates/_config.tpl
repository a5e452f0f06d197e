{{/* Formats a value for the broker. Helm parses off as false, and would print a million as 1e+06. */}}
{{- define "lacewing.text" -}}
{{- if kindIs "bool" . }}{{ ternary "on" "off" . }}
{{- else if kindIs "string" . }}{{ . }}
{{- else if kindIs "slice" . }}{{ range $i, $item := . }}{{ if $i }},{{ end }}{{ include "lacewing.text" $item }}{{ end }}
{{- else }}{{ toJson . }}
{{- end }}
{{- end }}

{{/*
The keys that the chart sets, each with the source of its environment variable. A switch that is off must set nothing, because a
variable takes precedence over files and imported settings, and a node takes it as the operator's decision to end a restriction.
*/}}
{{- define "lacewing.ownConfig" -}}
{{- $nodes := print (include "lacewing.name" .) "-nodes" }}
{{- $secret := include "lacewing.secret" . | quote }}
node.name: {value: "lacewing@$(POD_NAME).{{ $nodes }}"}
node.data_dir: {value: /data}
node.cookie: {valueFrom: {secretKeyRef: {name: {{ $secret }}, key: cookie}}}
dashboard.default_user.password: {valueFrom: {secretKeyRef: {name: {{ $secret }}, key: password}}}
cluster.listen: {value: "5370"}
cluster.stop_wait: {value: "{{ int .Values.stopWaitSeconds }}s"}
cluster.discovery: {value: dns}
cluster.dns.name: {value: {{ $nodes }}}
{{- /* More than half of the replicas, so that two separate clusters cannot form. */}}
cluster.dns.expect: {value: "{{ max (min .Values.replicas 3) (add1 (div .Values.replicas 2)) }}"}
{{- if .Values.tls.secret }}
{{- range list "listener.ssl.external" "listener.wss.external" }}
{{ . }}.certfile: {value: /etc/lacewing/tls/tls.crt}
{{ . }}.keyfile: {value: /etc/lacewing/tls/tls.key}
{{- if $.Values.tls.verifyClients }}
{{ . }}.cacertfile: {value: /etc/lacewing/tls/ca.crt}
{{ . }}.verify: {value: verify_peer}
{{ . }}.fail_if_no_peer_cert: {value: "on"}
{{- end }}
{{- end }}
{{- else if .Values.tls.verifyClients }}
{{- fail "tls.verifyClients needs tls.secret" }}
{{- end }}
{{- if .Values.tls.clusterSecret }}
cluster.tls.certfile: {value: /etc/lacewing/cluster-tls/tls.crt}
cluster.tls.keyfile: {value: /etc/lacewing/cluster-tls/tls.key}
cluster.tls.cacertfile: {value: /etc/lacewing/cluster-tls/ca.crt}
{{- end }}
{{- end }}

{{- define "lacewing.env" -}}
{{- $keys := include "lacewing.ownConfig" . | fromYaml }}
{{- range $key, $value := .Values.config }}
  {{- if hasKey $keys $key }}{{ fail (printf "config: %s is set by the chart" $key) }}{{ end }}
  {{- /* Kubernetes expands $(NAME), and turns $$ into $. */}}
  {{- $_ := set $keys $key (dict "value" (include "lacewing.text" $value | replace "$" "$$")) }}
{{- end }}
{{- range $key, $ref := .Values.secretConfig }}
  {{- if hasKey $keys $key }}{{ fail (printf "secretConfig: %s is set by the chart or in config" $key) }}{{ end }}
  {{- $_ := set $keys $key (dict "valueFrom" (dict "secretKeyRef" $ref)) }}
{{- end }}
{{- if not (hasKey $keys "node.stop_delay") }}{{ $_ := set $keys "node.stop_delay" (dict "value" "5s") }}{{ end }}
{{- if and .Values.rackLabel (not (hasKey $keys "cluster.replication.rack")) }}
  {{- $field := dict "fieldPath" (printf "metadata.labels['%s']" .Values.rackLabel) }}
  {{- $_ := set $keys "cluster.replication.rack" (dict "valueFrom" (dict "fieldRef" $field)) }}
{{- end }}
{{- /* A variable name cannot hold every claim name, so such a claim becomes a numbered pair of keys. */}}
{{- $number := 1000 }}
{{- range $key := keys $keys | sortAlpha }}
  {{- $claim := trimPrefix "auth.jwt.verify_claims." $key }}
  {{- if and (ne $claim $key) (not (regexMatch "^[a-z0-9]+([_-][a-z0-9]+)*$" $claim)) }}
    {{- $number = add1 $number }}
    {{- $pair := printf "auth.jwt.claim.%d" $number }}
    {{- if hasKey $keys (print $pair ".name") }}{{ fail (printf "config: %s.name is set by the chart" $pair) }}{{ end }}
    {{- $_ := set $keys (print $pair ".name") (dict "value" (replace "$" "$$" $claim)) }}
    {{- $_ := set $keys (print $pair ".value") (get $keys $key) }}
    {{- $_ := unset $keys $key }}
  {{- end }}
{{- end -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- range $key, $source := $keys }}
- name: LACEWING_{{ $key | replace "." "__" | upper }}
  {{- toYaml $source | nindent 2 }}
{{- end }}
{{- end }}

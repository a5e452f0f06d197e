version: 1
plugins:
  emqx_auth_username: true
access_rules: |
  {allow, all, subscribe, ["cp/${username}/cmd"]}.
  {allow, all, publish, ["cp/${username}/up/#"]}.
  {deny, all}.
streams:
  fleet:
    filters: ["cp/+/up/reading", "presence/+"]
    max_age: 7d
rules:
  presence:
    sql: |
      SELECT clientid, event = 'client.connected' AS online
      FROM "$events/client_connected", "$events/client_disconnected"
      WHERE clientid = username
    actions:
      - {type: republish, topic: "presence/${clientid}", qos: "1"}

# Prometheus recording rules. Add this file to rule_files if you use EMQ's own Grafana dashboards.
# Some of them query metric names from before or after EMQ X 3.0. These rules derive those names
# from the ones that Lacewing exports.
groups:
  - name: emq-boards-2019
    rules:
      - {record: emqx_clients_count, expr: emqx_connections_count}
      - {record: emqx_packets_disconnect, expr: emqx_packets_disconnect_received}
  - name: emq-boards-2020
    rules:
      - {record: emqx_packets_connack_sent, expr: emqx_packets_connack}
      - {record: emqx_packets_pingreq_received, expr: emqx_packets_pingreq}
      - {record: emqx_packets_pingresp_sent, expr: emqx_packets_pingresp}
      - {record: emqx_packets_subscribe_received, expr: emqx_packets_subscribe}
      - {record: emqx_packets_suback_sent, expr: emqx_packets_suback}
      - {record: emqx_packets_unsubscribe_received, expr: emqx_packets_unsubscribe}
      - {record: emqx_packets_unsuback_sent, expr: emqx_packets_unsuback}

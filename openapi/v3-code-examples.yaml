# Example responses of the code dialect for which the EMQ X 3.0 documentation has different values than v3.yaml.
# tools/dialect copies them into v3-code.yaml.
v3.list_brokers:
  value:
    code: 0
    data:
      - datetime: '2018-09-12 10:42:57'
        node: emqx@127.0.0.1
        node_status: Running
        otp_release: R21/10.0.5
        sysdescr: EMQ X Broker
        uptime: '1 days,18 hours, 45 minutes, 1 seconds'
        version: '3.0'
v3.get_broker:
  value:
    code: 0
    data:
      datetime: '2018-09-12 10:42:57'
      node_status: Running
      otp_release: R21/10.0.5
      sysdescr: EMQ X Broker
      uptime: '1 days,18 hours, 45 minutes, 1 seconds'
      version: '3.0'
v3.list_nodes:
  value:
    code: 0
    data:
      - connections: 2
        load1: '2.75'
        load15: '2.87'
        load5: '2.57'
        max_fds: 7168
        memory_total: '76.45M'
        memory_used: '59.48M'
        name: emqx@127.0.0.1
        node: emqx@127.0.0.1
        node_status: Running
        otp_release: R21/10.0.5
        process_available: 262144
        process_used: 331
        uptime: '1 days,18 hours, 45 minutes, 1 seconds'
        version: '3.0'
v3.get_node:
  value:
    code: 0
    data:
      connections: 2
      load1: '2.75'
      load15: '2.87'
      load5: '2.57'
      max_fds: 7168
      memory_total: 80162816
      memory_used: 62254160
      name: emqx@127.0.0.1
      node_status: Running
      otp_release: R21/10.0.5
      process_available: 262144
      process_used: 331
      uptime: '1 days,18 hours, 45 minutes, 1 seconds'
      version: '3.0'
v3.list_connections:
  value:
    code: 0
    data:
      - clean_start: true
        client_id: 'emqx-api-test:v1'
        connected_at: '2018-09-12 10:42:57'
        ipaddress: '127.0.0.1'
        is_bridge: false
        is_super: false
        keepalive: 60
        mountpoint: undefined
        node: emqx@127.0.0.1
        peercert: nossl
        port: 64594
        proto_name: MQTT
        proto_ver: 4
        username: 'emqx-api-test:v1'
        will_topic: undefined
        zone: external
      - clean_start: true
        client_id: mqttjs_406e3f9a
        connected_at: '2018-09-12 10:42:57'
        ipaddress: '127.0.0.1'
        is_bridge: false
        is_super: false
        keepalive: 60
        mountpoint: undefined
        node: emqx@127.0.0.1
        peercert: nossl
        port: 64593
        proto_name: MQTT
        proto_ver: 4
        username: undefined
        will_topic: undefined
        zone: external
    meta: {count: 2, limit: 10000, page: 1}
v3.list_node_connections:
  value:
    code: 0
    data:
      - clean_start: true
        client_id: 'emqx-api-test:v1'
        connected_at: '2018-09-12 10:42:57'
        ipaddress: '127.0.0.1'
        is_bridge: false
        is_super: false
        keepalive: 60
        mountpoint: undefined
        node: emqx@127.0.0.1
        peercert: nossl
        port: 64594
        proto_name: MQTT
        proto_ver: 4
        username: 'emqx-api-test:v1'
        will_topic: undefined
        zone: external
      - clean_start: true
        client_id: mqttjs_406e3f9a
        connected_at: '2018-09-12 10:42:57'
        ipaddress: '127.0.0.1'
        is_bridge: false
        is_super: false
        keepalive: 60
        mountpoint: undefined
        node: emqx@127.0.0.1
        peercert: nossl
        port: 64593
        proto_name: MQTT
        proto_ver: 4
        username: undefined
        will_topic: undefined
        zone: external
    meta: {count: 2, limit: 10000, page: 1}
v3.lookup_connections:
  value:
    code: 0
    data:
      - clean_start: true
        client_id: 'emqx-api-test:v1'
        connected_at: '2018-09-12 10:42:57'
        ipaddress: '127.0.0.1'
        is_bridge: false
        is_super: false
        keepalive: 60
        mountpoint: undefined
        node: emqx@127.0.0.1
        peercert: nossl
        port: 64594
        proto_name: MQTT
        proto_ver: 4
        username: 'emqx-api-test:v1'
        will_topic: undefined
        zone: external
v3.lookup_node_connections:
  value:
    code: 0
    data:
      - clean_start: true
        client_id: 'emqx-api-test:v1'
        connected_at: '2018-09-12 10:42:57'
        ipaddress: '127.0.0.1'
        is_bridge: false
        is_super: false
        keepalive: 60
        mountpoint: undefined
        node: emqx@127.0.0.1
        peercert: nossl
        port: 64594
        proto_name: MQTT
        proto_ver: 4
        username: 'emqx-api-test:v1'
        will_topic: undefined
        zone: external
v3.list_sessions:
  value:
    code: 0
    data:
      - awaiting_rel_len: 0
        binding: local
        clean_start: true
        client_id: 'emqx-api-test:v1'
        created_at: '2018-09-12 10:42:57'
        deliver_msg: 0
        enqueue_msg: 0
        expiry_interval: 7200
        heap_size: 376
        inflight_len: 0
        mailbox_len: 0
        max_awaiting_rel: 100
        max_inflight: 32
        max_mqueue: 1000
        max_subscriptions: 0
        mqueue_dropped: 0
        mqueue_len: 0
        node: emqx@127.0.0.1
        reductions: 203
        subscriptions_count: 0
        username: 'emqx-api-test:v1'
      - awaiting_rel_len: 0
        binding: local
        clean_start: true
        client_id: mqttjs_406e3f9a
        created_at: '2018-09-12 10:42:57'
        deliver_msg: 0
        enqueue_msg: 0
        expiry_interval: 7200
        heap_size: 233
        inflight_len: 0
        mailbox_len: 0
        max_awaiting_rel: 100
        max_inflight: 32
        max_mqueue: 1000
        max_subscriptions: 0
        mqueue_dropped: 0
        mqueue_len: 0
        node: emqx@127.0.0.1
        reductions: 188
        subscriptions_count: 0
        username: undefined
    meta: {count: 2, limit: 10000, page: 1}
v3.lookup_session:
  value:
    code: 0
    data:
      - awaiting_rel_len: 0
        binding: local
        clean_start: true
        client_id: 'emqx-api-test:v1'
        created_at: '2018-09-12 10:42:57'
        deliver_msg: 0
        enqueue_msg: 0
        expiry_interval: 7200
        heap_size: 376
        inflight_len: 0
        mailbox_len: 0
        max_awaiting_rel: 100
        max_inflight: 32
        max_mqueue: 1000
        max_subscriptions: 0
        mqueue_dropped: 0
        mqueue_len: 0
        node: emqx@127.0.0.1
        reductions: 203
        subscriptions_count: 0
        username: 'emqx-api-test:v1'
v3.list_node_sessions:
  value:
    code: 0
    data:
      - awaiting_rel_len: 0
        binding: local
        clean_start: true
        client_id: 'emqx-api-test:v1'
        created_at: '2018-09-12 10:42:57'
        deliver_msg: 0
        enqueue_msg: 0
        expiry_interval: 7200
        heap_size: 376
        inflight_len: 0
        mailbox_len: 0
        max_awaiting_rel: 100
        max_inflight: 32
        max_mqueue: 1000
        max_subscriptions: 0
        mqueue_dropped: 0
        mqueue_len: 0
        node: emqx@127.0.0.1
        reductions: 203
        subscriptions_count: 0
        username: 'emqx-api-test:v1'
      - awaiting_rel_len: 0
        binding: local
        clean_start: true
        client_id: mqttjs_406e3f9a
        created_at: '2018-09-12 10:42:57'
        deliver_msg: 0
        enqueue_msg: 0
        expiry_interval: 7200
        heap_size: 233
        inflight_len: 0
        mailbox_len: 0
        max_awaiting_rel: 100
        max_inflight: 32
        max_mqueue: 1000
        max_subscriptions: 0
        mqueue_dropped: 0
        mqueue_len: 0
        node: emqx@127.0.0.1
        reductions: 188
        subscriptions_count: 0
        username: undefined
    meta: {count: 2, limit: 10000, page: 1}
v3.lookup_node_session:
  value:
    code: 0
    data:
      - awaiting_rel_len: 0
        binding: local
        clean_start: true
        client_id: 'emqx-api-test:v1'
        created_at: '2018-09-12 10:42:57'
        deliver_msg: 0
        enqueue_msg: 0
        expiry_interval: 7200
        heap_size: 376
        inflight_len: 0
        mailbox_len: 0
        max_awaiting_rel: 100
        max_inflight: 32
        max_mqueue: 1000
        max_subscriptions: 0
        mqueue_dropped: 0
        mqueue_len: 0
        node: emqx@127.0.0.1
        reductions: 203
        subscriptions_count: 0
        username: 'emqx-api-test:v1'
v3.list_subscriptions:
  value:
    code: 0
    data:
      - {client_id: 'emqx-api-test:v1', node: emqx@127.0.0.1, qos: 0, topic: /test}
      - {client_id: mqttjs_406e3f9a, node: emqx@127.0.0.1, qos: 0, topic: /test}
    meta: {count: 2, limit: 10000, page: 1}
v3.list_node_subscriptions:
  value:
    code: 0
    data:
      - {client_id: 'emqx-api-test:v1', node: emqx@127.0.0.1, qos: 0, topic: /test}
      - {client_id: mqttjs_406e3f9a, node: emqx@127.0.0.1, qos: 0, topic: /test}
    meta: {count: 2, limit: 10000, page: 1}
v3.list_nodes_routes:
  value:
    code: 0
    data:
      - connections: 2
        load1: '2.75'
        load15: '2.87'
        load5: '2.57'
        max_fds: 7168
        memory_total: '76.45M'
        memory_used: '59.48M'
        name: emqx@127.0.0.1
        node: emqx@127.0.0.1
        node_status: Running
        otp_release: R21/10.0.5
        process_available: 262144
        process_used: 331
        uptime: '1 days,18 hours, 45 minutes, 1 seconds'
        version: '3.0'
v3.list_listeners:
  value:
    code: 0
    data:
      - listeners:
          - acceptors: 16
            current_conns: 0
            listen_on: '8883'
            max_conns: 102400
            protocol: 'mqtt:ssl'
            shutdown_count: []
          - acceptors: 8
            current_conns: 2
            listen_on: '0.0.0.0:1883'
            max_conns: 1024000
            protocol: 'mqtt:tcp'
            shutdown_count: {closed: 2, kicked: 1}
          - acceptors: 4
            current_conns: 0
            listen_on: '127.0.0.1:11883'
            max_conns: 10240000
            protocol: 'mqtt:tcp'
            shutdown_count: []
          - acceptors: 4
            current_conns: 1
            listen_on: '18083'
            max_conns: 512
            protocol: 'http:dashboard'
            shutdown_count: []
          - acceptors: 2
            current_conns: 0
            listen_on: '8080'
            max_conns: 512
            protocol: 'http:management'
            shutdown_count: []
          - acceptors: 4
            current_conns: 0
            listen_on: '8083'
            max_conns: 102400
            protocol: 'mqtt:ws'
            shutdown_count: []
          - acceptors: 4
            current_conns: 0
            listen_on: '8084'
            max_conns: 16
            protocol: 'mqtt:wss'
            shutdown_count: []
        node: emqx@127.0.0.1
v3.list_node_listeners:
  section: Listeners / list all Listeners of a Node
  value:
    code: 0
    data:
      - acceptors: 16
        current_conns: 0
        listen_on: '8883'
        max_conns: 102400
        protocol: 'mqtt:ssl'
        shutdown_count: []
      - acceptors: 8
        current_conns: 2
        listen_on: '0.0.0.0:1883'
        max_conns: 1024000
        protocol: 'mqtt:tcp'
        shutdown_count: {closed: 2, kicked: 1}
      - acceptors: 4
        current_conns: 0
        listen_on: '127.0.0.1:11883'
        max_conns: 10240000
        protocol: 'mqtt:tcp'
        shutdown_count: []
      - acceptors: 4
        current_conns: 1
        listen_on: '18083'
        max_conns: 512
        protocol: 'http:dashboard'
        shutdown_count: []
      - acceptors: 2
        current_conns: 0
        listen_on: '8080'
        max_conns: 512
        protocol: 'http:management'
        shutdown_count: []
      - acceptors: 4
        current_conns: 0
        listen_on: '8083'
        max_conns: 102400
        protocol: 'mqtt:ws'
        shutdown_count: []
      - acceptors: 4
        current_conns: 0
        listen_on: '8084'
        max_conns: 16
        protocol: 'mqtt:wss'
        shutdown_count: []
v3.list_all_metrics:
  value:
    code: 0
    data:
      - node: emqx@127.0.0.1
        metrics:
          bytes/received: 342
          packets/pubrel/sent: 0
          packets/pubcomp/missed: 0
          packets/sent: 13
          packets/pubrel/received: 0
          messages/qos1/received: 0
          packets/publish/received: 2
          packets/auth: 0
          messages/qos0/received: 2
          packets/pubcomp/received: 0
          packets/unsuback: 0
          packets/pubrec/missed: 0
          messages/qos1/sent: 0
          messages/qos2/sent: 0
          bytes/sent: 116
          messages/received: 2
          messages/dropped: 1
          messages/qos2/received: 0
          packets/connect: 5
          messages/qos0/sent: 4
          packets/disconnect/received: 0
          packets/pubrec/sent: 0
          packets/publish/sent: 4
          packets/pubrec/received: 0
          packets/received: 11
          packets/unsubscribe: 0
          packets/subscribe: 4
          packets/disconnect/sent: 0
          packets/pingresp: 0
          messages/qos2/dropped: 0
          packets/puback/missed: 0
          packets/pingreq: 0
          packets/connack: 5
          packets/pubrel/missed: 0
          messages/sent: 4
          packets/suback: 4
          messages/retained: 3
          packets/puback/sent: 0
          packets/puback/received: 0
          messages/qos2/expired: 0
          messages/forward: 0
          messages/expired: 0
          packets/pubcomp/sent: 0
v3.list_node_metrics:
  value:
    code: 0
    data:
      bytes/received: 342
      packets/pubrel/sent: 0
      packets/pubcomp/missed: 0
      packets/sent: 13
      packets/pubrel/received: 0
      messages/qos1/received: 0
      packets/publish/received: 2
      packets/auth: 0
      messages/qos0/received: 2
      packets/pubcomp/received: 0
      packets/unsuback: 0
      packets/pubrec/missed: 0
      messages/qos1/sent: 0
      messages/qos2/sent: 0
      bytes/sent: 116
      messages/received: 2
      messages/dropped: 1
      messages/qos2/received: 0
      packets/connect: 5
      messages/qos0/sent: 4
      packets/disconnect/received: 0
      packets/pubrec/sent: 0
      packets/publish/sent: 4
      packets/pubrec/received: 0
      packets/received: 11
      packets/unsubscribe: 0
      packets/subscribe: 4
      packets/disconnect/sent: 0
      packets/pingresp: 0
      messages/qos2/dropped: 0
      packets/puback/missed: 0
      packets/pingreq: 0
      packets/connack: 5
      packets/pubrel/missed: 0
      messages/sent: 4
      packets/suback: 4
      messages/retained: 3
      packets/puback/sent: 0
      packets/puback/received: 0
      messages/qos2/expired: 0
      messages/forward: 0
      messages/expired: 0
      packets/pubcomp/sent: 0
v3.get_node_configs: {value: {code: 0}}
v3.pagination: {value: {code: 0, data: [], meta: {page: 1, limit: 10000, count: 0}}}

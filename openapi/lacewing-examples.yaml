# An example for each operation of lacewing.yaml. The served document has them in its operations, and tools/contract replays them.
# A further example of an operation is named OPERATION.VARIANT.
#
# parameters  path and query parameters
# request     the body; text is sent as a file
# status      the default is the operation's first response
# response    what the response must have; it may have further fields, and further rows unless the list is empty
# varies      fields of which only the type is compared, as for times and ETags; "body" is the whole response
# given       states that README.md lists
# before      examples to send first, with what they need; a GET is repeated until it matches
# after       examples that clean up, last one first
# skip        why the example cannot be replayed

# Clients

search_clients:
  given: [client]
  parameters: {q: pump-*}
  varies: [address, reconnects, in, out]
  response:
    items:
      - {client_id: pump-7, username: pump, address: '192.0.2.7:51234', connected: true, dropped: 0, in: 0, inflight: 0,
        node: emqx@127.0.0.1, out: 0, protocol: MQTT 3.1.1, queue: 0, reconnects: 0, since: '2026-12-26T08:00:00Z',
        subscriptions: 1}
    total: 1
get_client:
  given: [client]
  parameters: {client_id: pump-7}
  varies: [address, reconnects, in, out]
  response: {client_id: pump-7, username: pump, address: '192.0.2.7:51234', awaiting_release: 0, clean_start: true,
    connected: true, delivered: 0, dropped: 0, expiry: 0, in: 0, inflight: 0, keepalive: 60, listener: external, max_inflight: 32,
    node: emqx@127.0.0.1, out: 0, persistent: false, protocol: MQTT 3.1.1, queue: 0, reconnects: 0,
    session_since: '2026-12-26T08:00:00Z', since: '2026-12-26T08:00:00Z', subscriptions: 1, zone: external}
get_client_queue:
  given: [offline_client]
  before: [publish_message]
  parameters: {client_id: archiver}
  response:
    items:
      - {topic: sensors/pump-7, at: '2026-12-26T08:00:00Z', from: http, payload: eyJ0ZW1wIjoyMS41fQ==, qos: 1, retain: false,
        size: 13}
    total: 1
subscribe_client:
  given: [client]
  parameters: {client_id: pump-7}
  request: {subscriptions: [{filter: config/pump-7, qos: 1}]}
unsubscribe_client:
  given: [client]
  parameters: {client_id: pump-7, filter: cmd/#}
top_clients:
  before: [get_client_queue]
  parameters: {by: queue}
  varies: [reconnects, age, in, out]
  response:
    items:
      - {client_id: archiver, age: 4.2, connected: false, dropped: 0, in: 0, inflight: 0, node: emqx@127.0.0.1, out: 0, queue: 1,
        reconnects: 0, since: '2026-12-26T08:00:00Z', subscriptions: 1}
    total: 1
act_on_clients:
  given: [client]
  request: {action: kick, client_ids: [pump-7], expected: 1}
  response: {done: 1, failed: 0}
watch_client:
  parameters: {client_id: pump-7}
  varies: [items, total]
  response:
    items:
      - {topic: sensors/pump-7, type: PUBLISH, node: emqx@127.0.0.1, number: 1, at: '2026-12-26T08:00:00Z', sent: false,
        packet_id: 1, qos: 1, size: 13}
    total: 1
list_events:
  given: [client]
  parameters: {client_id: pump-7, kind: connected, limit: 1}
  varies: [address, count]
  response:
    items:
      - {client_id: pump-7, username: pump, kind: connected, address: '192.0.2.7:51234', at: '2026-12-26T08:00:00Z', count: 1,
        node: emqx@127.0.0.1}
    since: '2026-12-26T08:00:00Z'
list_events.connector:
  parameters: {connector: bridge/plant, topic: sensors/#}
  response: {items: [], since: '2026-12-26T08:00:00Z'}

# Topics

publish_message:
  request: {topic: sensors/pump-7, payload: '{"temp":21.5}', qos: 1}
  response: {matched: false}
publish_batch:
  request: {messages: [{topic: cmd/pump-7, payload: stop, qos: 1}, {topic: cmd/pump-8, payload: stop, qos: 1}]}
  response: {items: [{matched: false}, {matched: false}], failed: 0}
send_request:
  given: [responder]
  request: {topic: rpc/pump-9/command, payload: status, reply_topic: rpc/pump-9/reply, reply_filter: rpc/+/reply, timeout: 5}
  response: {payload: cnVubmluZw==, from: pump-9}
list_retained_messages:
  given: [retained]
  parameters: {filter: state/+}
  response: {items: [{topic: state/pump-7, at: '2026-12-26T08:00:00Z', from: http, payload: b24=, qos: 1, size: 2}]}
delete_retained:
  given: [retained]
  parameters: {filter: state/pump-7}
  response: {deleted: 1}
get_retained:
  given: [retained]
  parameters: {topic: state/pump-7}
  response: {topic: state/pump-7, at: '2026-12-26T08:00:00Z', from: http, payload: b24=, qos: 1, retain: true, size: 2}
browse_topics:
  given: [retained]
  parameters: {under: state}
  response: {items: [{topic: state/pump-7, deeper: false, level: pump-7, retained: true, retained_below: 1}]}
top_topics:
  varies: [items]
  response: {items: [{topic: sensors/pump-7, messages: 12.5, bytes: 162.5, publisher: pump-7, share: 1}]}
watch_messages:
  parameters: {filter: sensors/#}
  varies: [items, missed, next]
  response:
    items:
      - {topic: sensors/pump-7, at: '2026-12-26T08:00:00Z', from: http, payload: eyJ0ZW1wIjoyMS41fQ==, qos: 1, retain: false,
        size: 13}
    missed: 0
    next: eyJlbXF4QDEyNy4wLjAuMSI6e319
search_subscriptions:
  given: [client]
  parameters: {topic: cmd/pump-7}
  response: {items: [{client_id: pump-7, connected: true, filter: cmd/#, node: emqx@127.0.0.1, qos: 1}], total: 1}
list_groups:
  varies: [items, total]
  response: {items: [{group: workers, filter: jobs/#, members: 3, online: 2, queue: 40}], total: 1}
explain:
  given: [client]
  request: {topic: cmd/pump-7, receiver: pump-7}
  varies: [message]
  response:
    arrives: 'yes'
    receivers: 1
    unchecked: [the publisher's login and access rules]
    steps:
      - {client_id: pump-7, message: 'the client''s subscriptions match: cmd/#', node: emqx@127.0.0.1, outcome: passes,
        stage: routes}
      - {client_id: pump-7, message: the message is sent immediately with QoS 0, node: emqx@127.0.0.1, outcome: passes,
        stage: delivery}
explain.payload:
  before: [create_rule]
  request: {topic: sensors/pump-7, payload: '{"temp":15}', qos: 1}
  varies: [message, advice, state, node]
  response:
    arrives: 'no'
    receivers: 0
    connectors: [{kind: sink, name: alerts, node: emqx@127.0.0.1, state: running, arrives: 'no', queue: 0}]
    steps:
      - {stage: rules, outcome: note, rule: hot, message: rule hot yields no row for the message, condition: temp > 20,
        advice: 'compare the payload with the rule''s conditions: lacewing ctl rules show hot'}
      - {stage: delivery, outcome: note, node: emqx@127.0.0.1, message: 'sink alerts gets no row; its state is running, and its queue is empty'}
      - {stage: routes, outcome: ends, message: 'no subscriber can currently receive sensors/pump-7, and no connector gets the message'}
list_delayed:
  given: [delayed]
  response:
    items:
      - {topic: cmd/pump-7, at: '2026-12-26T08:00:00Z', due: '2026-12-26T09:00:00Z', from: http, node: emqx@127.0.0.1, qos: 1,
        retain: false, size: 4}
    missing: []
    total: 1
list_delayed_payloads:
  given: [delayed]
  response:
    items:
      - {topic: cmd/pump-7, at: '2026-12-26T08:00:00Z', due: '2026-12-26T09:00:00Z', from: http, node: emqx@127.0.0.1,
        payload: c3RvcA==, qos: 1, retain: false, size: 4}
    missing: []
    total: 1
delete_delayed:
  given: [delayed]
  parameters: {filter: cmd/#}
  response: {deleted: 1}

# Tenants

create_tenant:
  after: [delete_tenant]
  request: {name: acme, max_connections: 5000, max_storage: 2GB}
  response:
    name: acme
    deleting: false
    etag: '"c2defb302cdfa2f40ce66059"'
    highest: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
      retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
    max_connections: 5000
    max_sessions: 0
    max_storage: 2GB
    max_storage_bytes: 2147483648
    max_subscriptions: 0
    missing: []
    publish_limit: '0'
    scope: node
    usage: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
      retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
    when_full: zone
    zone: ''
list_tenants:
  before: [create_tenant]
  response:
    items:
      - name: acme
        deleting: false
        etag: '"c2defb302cdfa2f40ce66059"'
        highest: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
          retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
        max_connections: 5000
        max_sessions: 0
        max_storage: 2GB
        max_storage_bytes: 2147483648
        max_subscriptions: 0
        missing: []
        publish_limit: '0'
        scope: node
        usage: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
          retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
        when_full: zone
        zone: ''
get_tenant:
  before: [create_tenant]
  parameters: {tenant: acme}
  response:
    name: acme
    deleting: false
    etag: '"c2defb302cdfa2f40ce66059"'
    highest: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
      retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
    max_connections: 5000
    max_sessions: 0
    max_storage: 2GB
    max_storage_bytes: 2147483648
    max_subscriptions: 0
    missing: []
    publish_limit: '0'
    scope: node
    usage: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
      retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
    when_full: zone
    zone: ''
put_tenant:
  before: [create_tenant]
  parameters: {tenant: acme}
  request: {max_connections: 8000}
  response:
    name: acme
    deleting: false
    etag: '"1897c8738e5e366b6f8dba21"'
    highest: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
      retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
    max_connections: 8000
    max_sessions: 0
    max_storage: 2GB
    max_storage_bytes: 2147483648
    max_subscriptions: 0
    missing: []
    publish_limit: '0'
    scope: node
    usage: {bytes_in: 0, bytes_out: 0, connections: 0, dropped: 0, messages_in: 0, messages_out: 0, rejected: 0, retained: 0,
      retained_bytes: 0, sessions: 0, storage_bytes: 0, subscriptions: 0}
    when_full: zone
    zone: ''
delete_tenant:
  before: [create_tenant]
  parameters: {tenant: acme}
  status: 204

# Streams

create_stream:
  after: [delete_stream]
  request: {name: plant, filters: [sensors/#], max_age: 30d, max_size: 100MB}
  response: {name: plant, bytes: 0, etag: '"678d7eadb473a750c0f8f910"', filters: [sensors/#], first_offset: 0, gaps: 0,
    last_offset: 0, max_age: 30d, max_age_seconds: 2592000, max_size: 100MB, max_size_bytes: 104857600, messages: 0,
    node: emqx@127.0.0.1, readers: 0, replay: true, source: api, state: recording}
list_streams:
  before: [list_stream_messages]
  response:
    items:
      - {name: plant, bytes: 27, etag: '"678d7eadb473a750c0f8f910"', filters: [sensors/#], first_offset: 1, gaps: 0,
        last_offset: 1, max_age: 30d, max_age_seconds: 2592000, max_size: 100MB, max_size_bytes: 104857600, messages: 1,
        newest: '2026-12-26T08:00:00Z', node: emqx@127.0.0.1, oldest: '2026-12-26T08:00:00Z', readers: 0, replay: true,
        source: api, state: recording}
get_stream:
  before: [list_stream_messages]
  parameters: {name: plant}
  response: {name: plant, bytes: 27, etag: '"678d7eadb473a750c0f8f910"', filters: [sensors/#], first_offset: 1, gaps: 0,
    last_offset: 1, max_age: 30d, max_age_seconds: 2592000, max_size: 100MB, max_size_bytes: 104857600, messages: 1,
    newest: '2026-12-26T08:00:00Z', node: emqx@127.0.0.1, oldest: '2026-12-26T08:00:00Z', readers: 0, replay: true, source: api,
    state: recording}
put_stream:
  before: [create_stream]
  parameters: {name: plant}
  request: {filters: [sensors/#, meters/#], max_age: 90d}
  response: {name: plant, bytes: 0, etag: '"5e8eff62c3f7b43414451a2c"', filters: [sensors/#, meters/#], first_offset: 0, gaps: 0,
    last_offset: 0, max_age: 90d, max_age_seconds: 7776000, max_size: 100MB, max_size_bytes: 104857600, messages: 0,
    node: emqx@127.0.0.1, readers: 0, replay: true, source: api, state: recording}
delete_stream:
  before: [create_stream]
  parameters: {name: plant}
list_stream_messages:
  before: [create_stream, publish_message]
  parameters: {name: plant, filter: sensors/+}
  varies: [stream_id, position]
  response:
    items:
      - {topic: sensors/pump-7, at: '2026-12-26T08:00:00Z', from: http, offset: 1, payload: eyJ0ZW1wIjoyMS41fQ==, qos: 1,
        position: 'BH4IVIG46HKL:2', retain: false, size: 13}
    next_offset: 2
    removed_offset: 0
    stream_id: BH4IVIG46HKL
get_stream_series:
  before: [list_stream_messages]
  parameters: {name: plant, field: temp}
  response:
    interval_ms: 1
    points: [{at: '2026-12-26T08:00:00Z', avg: 21.5, count: 1, max: 21.5, min: 21.5}]
    since: '2026-12-26T08:00:00Z'
    skipped: 0
    truncated: false
    until: '2026-12-26T08:00:00.001Z'
export_stream:
  before: [list_stream_messages]
  parameters: {name: plant, format: csv}
  varies: [body]
  response: |
    offset,time,topic,client_id,payload,encoding
    1,2026-12-26T08:00:00Z,"sensors/pump-7","http","{""temp"":21.5}",text
purge_stream:
  before: [list_stream_messages]
  parameters: {name: plant}
  request: {before: 2}
  response: {removed: 1}

# Rules and sinks

list_sink_types:
  varies: [description]
  response:
    items:
      - name: http
        fields: [{key: url, type: string, description: Address of the server., required: true, secret: false, template: false}]
        title: HTTP
test_sink:
  request: {type: http, settings: {url: 'http://backend.example/alerts'}}
  response: {ok: true}
create_sink:
  after: [delete_sink, act_on_connector]
  request: {name: alerts, type: http, settings: {url: 'http://backend.example/alerts'}}
  varies: [address, state, sent, dropped, out]
  response:
    name: alerts
    type: http
    description: ''
    etag: '"0bd296ab697ee6adbac91733"'
    nodes:
      - {name: alerts, kind: sink, address: 'http://backend.example', dead_letters: 0, dropped: 0, forwards: [], in: 0, late: 0,
        node: emqx@127.0.0.1, out: 0, queue: 0, queue_bytes: 0, received: 0, sent: 0, state: running, subscriptions: []}
    rules: []
    settings: {url: 'http://backend.example/alerts'}
    source: api
list_sinks:
  before: [create_sink]
  varies: [address, state, sent, dropped, out]
  response:
    items:
      - name: alerts
        type: http
        description: ''
        etag: '"537381fcb676a4a6585edad2"'
        nodes:
          - {name: alerts, kind: sink, address: 'http://backend.example', dead_letters: 0, dropped: 0, forwards: [], in: 0,
            late: 0, node: emqx@127.0.0.1, out: 0, queue: 0, queue_bytes: 0, received: 0, sent: 0, state: running,
            subscriptions: []}
        rules: []
        settings: {url: 'http://backend.example/alerts'}
        source: api
get_sink:
  before: [create_sink]
  parameters: {name: alerts}
  varies: [address, state, sent, dropped, out]
  response:
    name: alerts
    type: http
    description: ''
    etag: '"ba2fb152f0c083a1ffc6a09b"'
    nodes:
      - {name: alerts, kind: sink, address: 'http://backend.example', dead_letters: 0, dropped: 0, forwards: [], in: 0, late: 0,
        node: emqx@127.0.0.1, out: 0, queue: 0, queue_bytes: 0, received: 0, sent: 0, state: running, subscriptions: []}
    rules: []
    settings: {url: 'http://backend.example/alerts'}
    source: api
put_sink:
  before: [create_sink]
  parameters: {name: alerts}
  request: {type: http, description: Alerts for the control room, settings: {url: 'http://backend.example/alerts'}}
  varies: [address, state, sent, dropped, out]
  response:
    name: alerts
    type: http
    description: Alerts for the control room
    etag: '"f56bfd0efe7f2607597812d8"'
    nodes:
      - {name: alerts, kind: sink, address: 'http://backend.example', dead_letters: 0, dropped: 0, forwards: [], in: 0, late: 0,
        node: emqx@127.0.0.1, out: 0, queue: 0, queue_bytes: 0, received: 0, sent: 0, state: running, subscriptions: []}
    rules: []
    settings: {url: 'http://backend.example/alerts'}
    source: api
delete_sink:
  before: [create_sink]
  parameters: {name: alerts}
put_schema:
  after: [delete_schema]
  parameters: {name: reading}
  request: {type: json, definition: '{"required":["temp"]}'}
  response: {name: reading, type: json, definition: '{"required":["temp"]}', json_mapping: false, source: api, message_types: [], rules: [], validations: []}
list_schemas:
  before: [put_schema]
  response:
    items:
      - {name: reading, type: json, definition: '{"required":["temp"]}', json_mapping: false, source: api, message_types: [], rules: [], validations: []}
get_schema:
  before: [put_schema]
  parameters: {name: reading}
  response: {name: reading, type: json, definition: '{"required":["temp"]}', json_mapping: false, source: api, message_types: [], rules: [], validations: []}
delete_schema:
  before: [put_schema]
  parameters: {name: reading}
put_validation:
  before: [put_schema]
  after: [delete_validation]
  parameters: {name: meters}
  request: {topics: [meters/#], schema: reading}
  response: {name: meters, topics: [meters/#], schema: reading, message_type: '', failure_action: drop, refuse_wills: false, source: api, passed: 0, failed: 0}
list_validations:
  before: [put_validation]
  response:
    items:
      - {name: meters, topics: [meters/#], schema: reading, message_type: '', failure_action: drop, refuse_wills: false, source: api, passed: 0, failed: 0}
get_validation:
  before: [put_validation]
  parameters: {name: meters}
  response: {name: meters, topics: [meters/#], schema: reading, message_type: '', failure_action: drop, refuse_wills: false, source: api, passed: 0, failed: 0}
delete_validation:
  before: [put_validation]
  parameters: {name: meters}
test_rule:
  request:
    sql: SELECT payload.temp AS temp FROM "sensors/#"
    input: {topic: sensors/pump-7, payload: '{"temp":21.5}'}
  response: {rows: [{temp: 21.5}]}
try_rule:
  before: [list_stream_messages]
  request: {sql: SELECT payload.temp AS temp FROM "sensors/#", since: '2025-01-01T00:00:00Z'}
  response:
    items:
      - at: '2026-12-26T08:00:00Z'
        input: {topic: sensors/pump-7, clientid: http, event: message.publish, node: emqx@127.0.0.1, payload: '{"temp":21.5}',
          qos: 1}
        node: emqx@127.0.0.1
        requests: []
        rows: [{temp: 21.5}]
        warnings: []
    matched: 1
    truncated: false
create_rule:
  before: [create_sink]
  after: [delete_rule]
  request:
    name: hot
    sql: SELECT payload.temp AS temp FROM "sensors/#" WHERE temp > 20
    actions: [{type: sink, sink: alerts}]
  varies: [dialect]
  response:
    name: hot
    actions: [{type: sink, sink: alerts}]
    counters: {actions_failed: 0, actions_succeeded: 0, failed: 0, matched: 0, passed: 0, refused: 0, rows: 0}
    dead_letter_limit: 10000
    dead_letters: true
    description: ''
    dialect: 5
    enabled: true
    errors: []
    etag: '"4de151f63d33e6e4ec4ea69e"'
    rate: 0
    source: api
    sources: [sensors/#]
    sql: 'SELECT payload.temp AS temp FROM "sensors/#" WHERE temp > 20'
    strings_as_json: false
    undefined_as_text: false
list_rules:
  before: [create_rule]
  varies: [dialect]
  response:
    items:
      - name: hot
        actions: [{type: sink, sink: alerts}]
        counters: {actions_failed: 0, actions_succeeded: 0, failed: 0, matched: 0, passed: 0, refused: 0, rows: 0}
        dead_letter_limit: 10000
        dead_letters: true
        description: ''
        dialect: 5
        enabled: true
        etag: '"4de151f63d33e6e4ec4ea69e"'
        rate: 0
        source: api
        sources: [sensors/#]
        sql: 'SELECT payload.temp AS temp FROM "sensors/#" WHERE temp > 20'
        strings_as_json: false
        undefined_as_text: false
get_rule:
  before: [create_rule]
  parameters: {name: hot}
  varies: [dialect]
  response:
    name: hot
    actions: [{type: sink, sink: alerts}]
    counters: {actions_failed: 0, actions_succeeded: 0, failed: 0, matched: 0, passed: 0, refused: 0, rows: 0}
    dead_letter_limit: 10000
    dead_letters: true
    description: ''
    dialect: 5
    enabled: true
    errors: []
    etag: '"4de151f63d33e6e4ec4ea69e"'
    rate: 0
    source: api
    sources: [sensors/#]
    sql: 'SELECT payload.temp AS temp FROM "sensors/#" WHERE temp > 20'
    strings_as_json: false
    undefined_as_text: false
put_rule:
  before: [create_rule]
  parameters: {name: hot}
  request:
    sql: SELECT payload.temp AS temp FROM "sensors/#" WHERE temp > 30
    actions: [{type: republish, topic: alerts/hot}]
  varies: [dialect]
  response:
    name: hot
    actions: [{topic: alerts/hot, type: republish}]
    counters: {actions_failed: 0, actions_succeeded: 0, failed: 0, matched: 0, passed: 0, refused: 0, rows: 0}
    dead_letter_limit: 10000
    dead_letters: true
    description: ''
    dialect: 5
    enabled: true
    errors: []
    etag: '"f791faffb00c785fad6f6e52"'
    rate: 0
    source: api
    sources: [sensors/#]
    sql: 'SELECT payload.temp AS temp FROM "sensors/#" WHERE temp > 30'
    strings_as_json: false
    undefined_as_text: false
delete_rule:
  before: [create_rule]
  parameters: {name: hot}
start_backfill:
  before: [create_stream, create_rule]
  after: [cancel_backfill]
  parameters: {name: hot}
  request: {since: '2025-01-01T00:00:00Z', until: '2025-02-01T00:00:00Z'}
  varies: [state, offset]
  response: {failed: 0, matched: 0, offset: 0, rows: 0, since: '2025-01-01T00:00:00Z', state: running, stream: plant,
    until: '2025-02-01T00:00:00Z'}
get_backfill:
  before: [start_backfill]
  parameters: {name: hot}
  varies: [state, offset]
  response: {failed: 0, matched: 0, offset: 0, rows: 0, since: '2025-01-01T00:00:00Z', state: running, stream: plant,
    until: '2025-02-01T00:00:00Z'}
cancel_backfill:
  before: [start_backfill]
  parameters: {name: hot}

# Sites

change_overrides.sites:
  after: [change_overrides.no_sites]
  request: {set: {sites.report_topic: site/+/report}}
  response: {pending_nodes: []}
change_overrides.no_sites:
  before: [change_overrides.sites]
  request: {unset: [sites.report_topic]}
  response: {pending_nodes: []}
publish_message.site_report:
  after: [delete_retained.site_report]
  request: {topic: site/plant-7/report, qos: 1, retain: true,
    payload: '{"interval":60,"clock":1798272000,"version":"0.14.0","queue":985,"queue_age":412,"dropped":0,"dead_letters":2}'}
  response: {matched: false}
delete_retained.site_report:
  parameters: {filter: site/plant-7/report}
  varies: [deleted]
  response: {deleted: 1}
list_sites:
  before: [change_overrides.sites, publish_message.site_report]
  parameters: {state: behind}
  varies: [report_age, clock_offset, wrong_clock]
  response:
    items:
      - name: plant-7
        topic: site/plant-7/report
        state: behind
        reported_at: '2026-12-26T08:00:00Z'
        report_age: 12
        last_seen: '2026-12-26T08:00:00Z'
        report: {interval: 60, version: 0.14.0, queue: 985, queue_age: 412, dropped: 0, dead_letters: 2, clock_offset: 0, wrong_clock: false}
    total: 1
    report_topic: site/+/report
    retainer: true
    totals: {ok: 0, behind: 1, silent: 0, broken: 0, ignored: 0, queue: 985, queue_age: 412}
forget_site:
  before: [change_overrides.sites, publish_message.site_report]
  parameters: {name: plant-7}

# Connectors

list_connectors:
  before: [create_sink]
  varies: [address, state, sent, dropped, out]
  response:
    items:
      - {name: alerts, kind: sink, address: 'http://backend.example', dead_letters: 0, dropped: 0, forwards: [], in: 0, late: 0,
        node: emqx@127.0.0.1, out: 0, queue: 0, queue_bytes: 0, received: 0, sent: 0, state: running, subscriptions: []}
act_on_connector:
  before: [create_sink]
  parameters: {kind: sink, name: alerts}
  request: {action: purge}
list_dead_letters:
  given: [rejection]
  before: [create_rule, publish_message]
  after: [delete_dead_letters]
  parameters: {kind: sink, name: alerts}
  varies: [id, reason, destination]
  response:
    items:
      - {id: IYMVWNLJG2TPBM74, topic: sensors/pump-7, at: '2026-12-26T08:00:00Z', from: http, input: eyJ0ZW1wIjoyMS41fQ==,
        node: emqx@127.0.0.1, payload: eyJ0ZW1wIjoyMS41fQ==, qos: 2,
        reason: 'the receiver answered 422 Unprocessable Entity (ID K4PWTF3NYIL7-1)', destination: 'http://backend.example',
        received_at: '2026-12-26T08:00:00Z', retain: false, rule: hot, size: 13}
    total: 1
retry_dead_letters:
  before: [list_dead_letters]
  parameters: {kind: sink, name: alerts}
  request: {all: true}
  response: {count: 1}
repair_dead_letters:
  before: [list_dead_letters]
  parameters: {name: alerts}
  request: {all: true, dry_run: true}
  varies: [id]
  response:
    repaired: 0
    rows: 0
    kept: 1
    reasons: [{count: 1, reason: 'the rule yields the same row as before: correct the rule, or retry the dead letter'}]
    items:
      - {id: IYMVWNLJG2TPBM74, node: emqx@127.0.0.1, topic: sensors/pump-7,
        reason: 'the rule yields the same row as before: correct the rule, or retry the dead letter'}
delete_dead_letters:
  before: [list_dead_letters]
  parameters: {kind: sink, name: alerts}
  request: {all: true}
  response: {count: 1}
test_bridge:
  request: {name: hub, settings: {address: 'hub.example:1883', clean_start: 'true', forwards: meters/#}}
  response: {notes: [The largest packet has 1048576 bytes.], ok: true}
create_bridge:
  after: [delete_bridge]
  request: {name: hub, settings: {address: 'hub.example:1883', start_type: manual, forwards: meters/#}}
  response:
    name: hub
    etag: '"630e3690374b8b21a79a08fe"'
    settings: {address: 'hub.example:1883', forwards: meters/#, start_type: manual}
    source: api
list_bridges:
  before: [create_bridge]
  response:
    items:
      - name: hub
        etag: '"630e3690374b8b21a79a08fe"'
        settings: {address: 'hub.example:1883', forwards: meters/#, start_type: manual}
        source: api
get_bridge:
  before: [create_bridge]
  parameters: {name: hub}
  response:
    name: hub
    etag: '"630e3690374b8b21a79a08fe"'
    settings: {address: 'hub.example:1883', forwards: meters/#, start_type: manual}
    source: api
update_bridge:
  before: [create_bridge]
  parameters: {name: hub}
  request: {settings: {address: 'hub.example:1883', start_type: manual, forwards: 'meters/#,alerts/#'}}
  response:
    name: hub
    etag: '"0255706375d98b4d2ea2a213"'
    settings: {address: 'hub.example:1883', forwards: 'meters/#,alerts/#', start_type: manual}
    source: api
delete_bridge:
  before: [create_bridge]
  parameters: {name: hub}

# Access rules and bans

put_access_rules:
  after: [roll_back_access_rules]
  request:
    text: |
      {allow, all, pubsub, ["sensors/%c"]}.
      {deny, all}.
    comment: Each device gets its own topic.
  varies: [version]
  response:
    changed: true
    etag: '"0426401751fa421e2cd96460"'
    nodes: [{digest: '251b9778e0f30109', node: emqx@127.0.0.1, rules: 2, source: cluster, version: 1}]
    pending_nodes: []
    rules: 2
    version: 1
    warnings: []
get_access_rules:
  before: [put_access_rules]
  varies: [version]
  response:
    consistent: true
    etag: '"3126811124fb6d715ab6d2e1"'
    nodes: [{digest: '251b9778e0f30109', node: emqx@127.0.0.1, rules: 2, source: cluster, version: 1}]
    rules: [{line: 1, text: '{allow, all, pubsub, ["sensors/%c"]}.'}, {line: 2, text: '{deny, all}.'}]
    source: cluster
    text: |
      {allow, all, pubsub, ["sensors/%c"]}.
      {deny, all}.
    version: 1
    warnings: []
dry_run_access_rules:
  given: [client]
  request: {text: '{deny, all}.'}
  varies: [sessions]
  response:
    items:
      - {client_id: pump-7, username: pump, topic: cmd/#, action: subscribe, certain: true, connected: true, node: emqx@127.0.0.1,
        rule: 'line 1: {deny, all}'}
    clients: 1
    rules: 1
    sessions: 1
    subscriptions: 1
    topics: 0
    unchecked_nodes: []
    warnings: []
roll_back_access_rules:
  before: [put_access_rules]
  request: {version: 0, comment: Use the ACL files again.}
  varies: [version, nodes]
  response:
    changed: true
    etag: '"02774869134b50efd2bda51d"'
    nodes: [{digest: '94406bf95e2f9c92', node: emqx@127.0.0.1, rules: 5, source: built_in}]
    pending_nodes: []
    rules: 0
    version: 2
    warnings: []
list_access_rule_versions:
  before: [put_access_rules]
  varies: [version, by]
  response:
    items:
      - {at: '2026-12-26T08:00:00Z', by: demo, comment: Each device gets its own topic., files: false, rules: 2,
        time: '2026-12-26T08:00:00Z', version: 1}
get_access_rule_version:
  before: [put_access_rules]
  parameters: {version: 1}
  varies: [version, by]
  response: {at: '2026-12-26T08:00:00Z', by: demo, comment: Each device gets its own topic., files: false, rules: 2,
    text: "{allow, all, pubsub, [\"sensors/%c\"]}.\n{deny, all}.\n", time: '2026-12-26T08:00:00Z', version: 1}
put_user_access:
  after: [delete_user_access]
  request: {items: [{username: pump, rules: [{permission: allow, action: subscribe, topic: cmd/#}]}]}
  response: {etag: '"b348f147c444bf116c6cf70b"', pending_nodes: [], warnings: []}
list_user_access:
  before: [put_user_access]
  response:
    items: [{username: pump, etag: '"b348f147c444bf116c6cf70b"', rules: [{topic: cmd/#, action: subscribe, permission: allow}]}]
    enabled: true
    total: 1
get_user_access:
  before: [put_user_access]
  parameters: {username: pump}
  response: {username: pump, etag: '"b348f147c444bf116c6cf70b"', rules: [{topic: cmd/#, action: subscribe, permission: allow}]}
delete_user_access:
  before: [put_user_access]
  parameters: {username: pump, unconfine: true}
  response: {pending_nodes: [], warnings: []}
change_access_groups:
  given: [new_node]
  request:
    items:
      - name: customer-ann
        rules: [{permission: allow, action: subscribe, topic: hp/sn1/state}, {permission: allow, action: publish_no_retain, topic: hp/sn1/cmd}]
        add_members: [{username: ann}, {username: installer, until: '2099-01-01T00:00:00Z'}]
  response:
    pending_nodes: []
    warnings: ['joining confines user "ann" and 1 more: what no rule allows is denied from now on, also after the membership ends']
change_access_groups.sale:
  given: [new_node]
  before: [change_access_groups]
  request:
    items:
      - {name: customer-ann, remove_rules: [{permission: allow, action: subscribe, topic: hp/sn1/state}]}
      - {name: customer-bob, rules: [], add_rules: [{permission: allow, action: subscribe, topic: hp/sn1/state}]}
    cleanup: {device_users: [sn1], retained: [hp/sn1/state]}
  varies: [changed_at]
  response: {cleanup: {sessions: 0, messages: 0, retained: 0}, changed_at: '2026-12-26T08:00:00Z', pending_nodes: [], warnings: []}
list_access_groups:
  given: [new_node]
  before: [change_access_groups]
  response:
    items:
      - name: customer-ann
        rules: [{permission: allow, action: subscribe, topic: hp/sn1/state}, {permission: allow, action: publish_no_retain, topic: hp/sn1/cmd}]
        members: 2
    enabled: true
    total: 1
list_group_memberships:
  given: [new_node]
  before: [change_access_groups]
  parameters: {group: customer-ann}
  response: {items: [{group: customer-ann, username: ann}, {group: customer-ann, username: installer, until: '2099-01-01T00:00:00Z'}], total: 2}
list_topic_grants:
  given: [new_node]
  before: [change_access_groups]
  parameters: {topic: hp/sn1/cmd, action: publish}
  response:
    items:
      - {action: publish, source: group, group: customer-ann, rule: allow publish no-retain hp/sn1/cmd}
      - {action: publish, source: group, group: customer-ann, username: ann, rule: allow publish no-retain hp/sn1/cmd}
      - {action: publish, source: group, group: customer-ann, username: installer, until: '2099-01-01T00:00:00Z', rule: allow publish no-retain hp/sn1/cmd}
      - {action: publish, source: nomatch, rule: mqtt.acl_nomatch allows every client that is not confined what no rule denies}
    total: 4
put_common_access:
  given: [empty_common_access]
  request: {rules: [{permission: allow, action: publish, topic: 'sensors/${clientid}'}]}
  response: {etag: '"8785fb0e438f1d4e0acaff50"', pending_nodes: [], warnings: []}
get_common_access:
  before: [put_common_access]
  response: {etag: '"8785fb0e438f1d4e0acaff50"', rules: [{topic: 'sensors/${clientid}', action: publish, permission: allow}]}
create_ban:
  after: [delete_ban]
  request: {type: client_id, value: pump-9, reason: stolen, disconnect: true}
  response: {pending_nodes: []}
list_bans:
  before: [create_ban]
  varies: [by]
  response:
    items:
      - {type: client_id, at: '2026-12-26T08:00:00Z', by: demo, description: '', disconnect: true, reason: stolen, value: pump-9}
    total: 1
delete_ban:
  before: [create_ban]
  parameters: {type: client_id, value: pump-9}

# Device users

test_login:
  request: {client_id: pump-7, username: pump, topic: sensors/pump-7}
  varies: [allowed, login]
  response: {allowed: true, superuser: false, login: [{by: auth_username, answer: allow, milliseconds: 0.02}]}
add_device_user:
  after: [delete_device_user]
  request: {name: pump, password: correct-horse}
list_device_users:
  before: [add_device_user]
  varies: [plugin_loaded]
  response: {items: [{name: pump, algorithm: sha256}], plugin_loaded: true, total: 1}
set_device_user_password:
  before: [add_device_user]
  request: {name: pump, password: battery-staple}
set_device_user_password.create:
  after: [delete_device_user]
  parameters: {create: true}
  request: {name: pump, password: correct-horse}
  status: 201
set_device_user_password.repeat:
  before: [set_device_user_password.create]
  parameters: {create: true}
  request: {name: pump, password: correct-horse}
set_device_user_superuser:
  before: [add_device_user]
  request: {name: pump, superuser: true}
delete_device_user:
  before: [add_device_user]
  parameters: {name: pump}
delete_device_users:
  before: [add_device_user]
  request: {names: [pump, valve], end_sessions: true}
  response: {deleted: 1, sessions: 0, messages: 0, pending_nodes: []}
export_device_users:
  before: [add_device_user]
  varies: [body]
  response: |
    username,password_hash
    "pump","$lacewing$sha256$02a42d41..."
import_device_users:
  after: [delete_device_user, get_device_user_import]
  request: |
    username,password
    pump,correct-horse
  varies: [id, state, hashed, stored, warnings]
  response: {id: '6TDWJ3KQ2M', hashed: 0, node: emqx@127.0.0.1, replacing: 0, skipped: 0, state: hashing, stored: 0, total: 1,
    warnings: []}
get_device_user_import:
  before: [import_device_users]
  parameters: {id: 6TDWJ3KQ2M}
  varies: [id, warnings]
  response: {id: '6TDWJ3KQ2M', hashed: 1, node: emqx@127.0.0.1, replacing: 0, skipped: 0, state: done, stored: 1, total: 1,
    warnings: []}
list_device_user_imports:
  before: [get_device_user_import]
  varies: [id, warnings]
  response:
    items:
      - {id: '6TDWJ3KQ2M', hashed: 1, node: emqx@127.0.0.1, replacing: 0, skipped: 0, state: done, stored: 1, total: 1,
        warnings: []}
cancel_device_user_import:
  before: [get_device_user_import]
  parameters: {id: 6TDWJ3KQ2M}
  varies: [id, warnings]
  response: {id: '6TDWJ3KQ2M', hashed: 1, node: emqx@127.0.0.1, replacing: 0, skipped: 0, state: done, stored: 1, total: 1,
    warnings: []}

# Cluster

list_past_troubles:
  varies: [items]
  response:
    items:
      - {client_id: pump-7, kind: reconnects, figures: {reconnects: 5},
        message: The client has reconnected 5 times in the last ten minutes., node: emqx@127.0.0.1, severity: warning,
        since: '2026-12-26T08:00:00Z', until: '2026-12-26T08:12:00Z'}
get_checklist:
  varies: [ready, items]
  response:
    ready: false
    items:
      - id: admin_password
        group: security
        title: The default admin password is changed
        status: failed
        findings:
          - {status: failed, nodes: [emqx@127.0.0.1], message: An admin user still has the default password.,
            fix: lacewing ctl admins passwd admin}
list_troubles:
  varies: [items, clients, messages_in, messages_out, subscriptions]
  response:
    items:
      - {client_id: pump-7, kind: reconnects, figures: {reconnects: 5},
        message: The client has reconnected 5 times in the last ten minutes., node: emqx@127.0.0.1, severity: warning,
        since: '2026-12-26T08:00:00Z'}
    clients: 120
    messages_in: 35.5
    messages_out: 71
    subscriptions: 240
get_history:
  parameters: {figures: connections, last: 60, points: 3}
  varies: [step, values, marks]
  response:
    from: '2026-12-26T08:00:00Z'
    step: 30
    figures: [{name: connections, unit: count, description: Connected clients.}]
    series: [{node: emqx@127.0.0.1, figure: connections, values: [118, 120, 121]}]
    marks: []
get_usage:
  before: [get_client_queue]
  varies: [capacity, used, groups, bytes]
  response:
    items:
      - at: '2026-12-26T08:00:00Z'
        disk:
          capacity: 7031331226
          groups: [{name: '', kind: clients, bytes: 732, holders: 2}]
          holders: [{name: archiver, kind: client, bytes: 200, group: '', group_kind: clients, limited: false, messages: 1}]
          used: 732
        memory:
          capacity: 0
          groups: [{name: '', kind: clients, bytes: 3760, holders: 2}]
          holders: [{name: archiver, kind: client, bytes: 908, group: '', group_kind: clients, limited: false, messages: 1}]
          used: 3760
        node: emqx@127.0.0.1
    missing: []
list_nodes:
  varies: [release, uptime, clients, sessions, memory, durability]
  response:
    items:
      - {clients: 120, durability: fsync, leader: true, links: [], memory: 72130560, node: emqx@127.0.0.1, release: '0.5.0',
        running: true, safe_to_stop: true, self: true, sessions: 135, uptime: 86400}
    majority: true
drain_node:
  given: [spare_node]
  parameters: {node: emqx@10.0.0.3}
force_drain_node:
  given: [spare_node]
  parameters: {node: emqx@10.0.0.3}
stop_draining_node:
  parameters: {node: emqx@127.0.0.1}
remove_node:
  given: [drained_node]
  parameters: {node: emqx@10.0.0.3}
create_backup:
  varies: [body]
  response: LACEBACK...
get_setup:
  varies: [cluster, default_password, address]
  response:
    cluster: emqxcl
    default_password: true
    endpoints: [{name: 'mqtt:tcp external', address: '0.0.0.0:1883', anonymous: false, node: emqx@127.0.0.1, zone: external}]
list_certificates:
  varies: [items]
  response:
    items:
      - {file: /var/lib/lacewing/certs/cert.pem, fingerprint: db8fd0a0a53d605e191f70c24d53bd1d5d8e84558eab0a66c91a42962ba67040,
        issuer: 'CN=Lacewing self-signed,O=Lacewing', listener: 'mqtt:ssl external', names: [localhost, '127.0.0.1'],
        node: emqx@127.0.0.1, not_after: '2036-12-26T00:00:00Z', not_before: '2026-12-26T08:00:00Z', self_signed: true,
        subject: 'CN=Lacewing self-signed,O=Lacewing'}
reload_certificates: {}
list_listeners:
  varies: [address]
  response: {items: [{name: 'mqtt:tcp external', address: '0.0.0.0:1883', node: emqx@127.0.0.1, open: true}]}
stop_listener:
  given: [own_node]
  after: [restart_listener]
  parameters: {node: emqx@127.0.0.1, name: 'mqtt:ws external'}
restart_listener:
  given: [own_node]
  parameters: {node: emqx@127.0.0.1, name: 'mqtt:ws external'}
test_reachability:
  request: {address: 'hub.example:1883'}
  varies: [milliseconds]
  response: {items: [{milliseconds: 12.4, node: emqx@127.0.0.1}]}

# Settings and plugins

describe_settings:
  parameters: {node: emqx@127.0.0.1}
  varies: [description, value, origin]
  response:
    items:
      - {key: node.shutdown_timeout, type: duration, default: 30s, description: Maximum duration of a graceful shutdown.,
        origin: default, value: '30000'}
list_plugin_states:
  response: {items: [{name: emqx_retainer, active: true, node: emqx@127.0.0.1, problems: []}]}
set_plugin_loaded:
  parameters: {name: emqx_retainer}
  request: {loaded: true}
  response: {nodes: [emqx@127.0.0.1], pending_nodes: []}
change_plugin_settings:
  after: [unset_override]
  parameters: {name: emqx_retainer}
  request: {set: {retainer.max_retained_messages: '500000'}}
test_plugin:
  parameters: {name: emqx_auth_pgsql}
  request: {set: {auth.pgsql.server: /run/missing/.s.PGSQL.5432, auth.pgsql.username: lacewing, auth.pgsql.password: s3cret}}
  varies: [detail]
  response: {ok: false, items: [{node: emqx@127.0.0.1, subject: login, outcome: unreachable, detail: 'connect: no such file or directory'}]}
change_overrides:
  after: [unset_override]
  request: {set: {retainer.max_retained_messages: '500000'}}
  response: {pending_nodes: []}
list_overrides:
  before: [change_plugin_settings]
  response:
    items:
      - {key: retainer.max_retained_messages, conflict: false, file_source: '', file_value: '0', node: emqx@127.0.0.1,
        scope: cluster, value: '500000'}
    cluster:
      - {key: retainer.max_retained_messages, value: '500000'}
unset_override:
  before: [change_plugin_settings]
  parameters: {plugin: emqx_retainer}
  response: {pending_nodes: [], values: []}

# Locks

take_lock:
  after: [release_lock]
  request: {name: deploy, holder: job 1412 on ci-3, seconds: 60}
  varies: [id, by]
  response: {name: deploy, id: '5KQ2M7XWB3ZD4HTA7NRC2VYE4P', by: demo, expires: '2026-12-26T08:01:00Z', holder: job 1412 on ci-3,
    since: '2026-12-26T08:00:00Z'}
list_locks:
  before: [take_lock]
  varies: [id, by]
  response:
    items:
      - {name: deploy, id: '5KQ2M7XWB3ZD4HTA7NRC2VYE4P', by: demo, expires: '2026-12-26T08:01:00Z', holder: job 1412 on ci-3,
        since: '2026-12-26T08:00:00Z'}
renew_lock:
  before: [take_lock]
  parameters: {name: deploy}
  request: {id: 5KQ2M7XWB3ZD4HTA7NRC2VYE4P, seconds: 60}
  varies: [id, by]
  response: {name: deploy, id: '5KQ2M7XWB3ZD4HTA7NRC2VYE4P', by: demo, expires: '2026-12-26T08:01:00Z', holder: job 1412 on ci-3,
    since: '2026-12-26T08:00:00Z'}
release_lock:
  before: [take_lock]
  parameters: {name: deploy, id: 5KQ2M7XWB3ZD4HTA7NRC2VYE4P}

# Logins and accounts

list_login_methods:
  response: {password: true}
log_in:
  request: {username: admin, password: public}
  varies: [token, default_password]
  response: {username: admin, default_password: true, ends: '2026-12-26T20:00:00Z', node: emqx@127.0.0.1, role: admin,
    source: user, token: eyJ1IjoiYWRtaW4ifQ.HUxfaqZjvI4lgvFs}
get_login:
  varies: [default_password]
  response: {username: admin, default_password: false, node: emqx@127.0.0.1, role: admin, source: user}
log_out: {}
start_oidc_login:
  skip: it needs an OpenID Connect provider
  response:
    url: https://login.example/authorize?client_id=lacewing&response_type=code&scope=openid&state=Zk3v9QxT
    flow: q7Lw2nVb8RfY5cHs
finish_oidc_login:
  skip: it needs a user who has logged in at an OpenID Connect provider
  request: {flow: q7Lw2nVb8RfY5cHs, query: code=SplxlOBeZQ&state=Zk3v9QxT}
  response: {token: eyJ1IjoiYW5uIn0.Lxdl, ends: '2026-12-26T20:00:00Z', username: ann@example.com, role: operator, source: oidc, default_password: false}
create_admin:
  after: [delete_admin]
  request: {username: example-user, password: correct-horse, role: viewer}
list_admins:
  before: [create_admin]
  response: {items: [{username: example-user, role: viewer, tags: ''}], roles_supported: true}
set_admin_role:
  before: [create_admin]
  parameters: {username: example-user}
  request: {role: operator}
delete_admin:
  before: [create_admin]
  parameters: {username: example-user}
create_api_key:
  after: [delete_api_key]
  request: {id: example-key, role: publisher, description: Sends commands to the pumps}
  varies: [secret]
  response: {secret: jKhb1EjcRV6naeFySjw-fG7WhIrW0WtC}
list_api_keys:
  before: [create_api_key]
  response:
    items: [{name: '', id: example-key, description: Sends commands to the pumps, enabled: true, role: publisher}]
    roles_supported: true
update_api_key:
  before: [create_api_key]
  parameters: {id: example-key}
  request: {enabled: false}
set_api_key_role:
  before: [create_api_key]
  parameters: {id: example-key}
  request: {role: operator}
delete_api_key:
  before: [create_api_key]
  parameters: {id: example-key}

# Audit log

list_audit:
  before: [create_ban]
  parameters: {action: create_ban}
  varies: [id, actor, by, address]
  response:
    items:
      - id: '5J4VOP4OLNCLVCNXGTRYDUNOSK'
        action: create_ban
        actor: demo
        actor_type: api_key
        address: '127.0.0.1'
        after: {by: demo, disconnect: true, reason: stolen, until: 0}
        api: lacewing
        at: '2026-12-26T08:00:00Z'
        node: emqx@127.0.0.1
        result: ok
        role: admin
        target: client_id pump-9
        time: '2026-12-26T08:00:00Z'
export_audit:
  before: [create_ban]
  parameters: {action: create_ban}
  varies: [body]
  response: |
    {"id":"5J4VOP4OLNCLVCNXGTRYDUNOSK","time":"2026-12-26T08:00:00Z","node":"emqx@127.0.0.1","actor":"demo","actor_type":"api_key","action":"create_ban","target":"client_id pump-9","result":"ok"}

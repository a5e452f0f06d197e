openapi: '3.0.3'

info:
  title: Lacewing API
  version: '1.0.0'
  license: {name: Apache-2.0}
  description: |
    Use this API for new programs. It manages clients, device users, bans, access rules and settings, and has alerts, events and metrics history. Every request covers the whole cluster, whichever node receives it. The console and `lacewing ctl` use this API.

    The API is served next to REST API v3. It accepts API keys (which EMQ calls applications) on the API listener and admin users on the dashboard listener, and needs no credentials on the node's control socket.

    * Each operation names the role that it requires in `x-required-role`, and further roles that may use it in `x-also-allowed`. Swagger UI shows them after its summary. Any other caller gets 403.
    * An API key with `topics` gets 403 for a topic or filter that none of them covers. Where a filter is optional, such a key must give one.
    * Errors have the body `{"code": ..., "message": ...}`. The code is stable, and the message is not.
    * A request that changes something gets 400 if the name of a field or parameter looks misspelled. Other unknown names are ignored where the schema allows them, and each is named in a `Warning` header. An object that `GET` has returned can be sent back: its read-only fields are ignored, except that an edit of one that mirrors a setting, such as `max_age_seconds`, gets 400.
    * Rules, sinks, bridges, streams, tenants and access rules have an ETag, in the header `ETag` and in the field `etag`. Send it as `If-Match` to change or delete the object only if nobody else has changed it. Send `If-None-Match: *` to create an object only if it does not exist. The check and the change are one step for the whole cluster.
    * A request body may have 1 MiB, or 16 KiB if the operation needs no credentials. An operation with another limit gives it in `x-max-body`, in bytes. A larger body gets 400.
    * A list that has the parameter `cursor` is paged. Pass the `next` of each page as `cursor`, until `next` is absent.
    * The response header `X-Cluster-Partial` lists nodes that did not respond and are missing from the result. If the response also has `Retry-After`, such a node has not been marked down yet, so repeat the request for a complete result.
    * A request for one client gets 503 instead of 404 while a node that may have the client is silent and has not been marked down.
    * A change of bans, device users, access rules or accounts applies on every reachable node when it returns. The response header `X-Cluster-Pending` lists the nodes that have not confirmed it within five seconds.
    * Later releases may add fields. Clients must ignore fields that they do not know.
    * Rates are per second, measured over about the last ten seconds.
    * In paths and field names, an alert is called a *trouble* and a metric a *figure*.

servers:
  - {url: /api/lacewing/v1, description: 'The listener that served this document.'}

# Swagger UI shows the sections in this order, so those that a back end needs come first.
tags:
  - {name: Topics, description: 'Publishing, commands with replies, retained messages and subscriptions.'}
  - {name: Streams, description: 'Recorded messages, which clients can replay and programs can query.'}
  - {name: Device users, description: 'The names and passwords with which MQTT clients log in.'}
  - {name: Access, description: 'Access rules (ACL) and groups.'}
  - {name: Bans, description: 'Clients, users and addresses that may not connect.'}
  - {name: Clients, description: 'Connected and offline clients, their state and their events.'}
  - {name: Troubles, description: Alerts that need an operator's attention.}
  - {name: Rules, description: 'SQL rules over messages and events, and the sinks to which they write.'}
  - {name: History, description: Metrics of the last seven days.}
  - {name: Cluster, description: 'The nodes and their state.'}
  - {name: Connectors, description: 'Web hooks, bridges and sinks, which deliver events and messages to other systems.'}
  - {name: Sites, description: 'Brokers that bridge to this cluster and report their state.'}
  - {name: Tenants, description: 'Customers whose clients and topics are separate from each other.'}
  - {name: Overrides, description: 'Settings and plugin states that were changed at runtime.'}
  - {name: Locks, description: 'Locks with a lease, with which programs take turns at changing the cluster.'}
  - {name: Login, description: Login tokens for admin users in a browser.}
  - {name: Accounts, description: 'Admin users, API keys and their roles.'}
  - {name: Audit, description: 'The audit log, which records who changed what.'}

security: [{application: []}, {adminUser: []}, {login: []}]

# The limits of a request body in bytes, unless its operation declares one. The second applies where no credentials are needed.
x-max-body: 1048576
x-max-open-body: 16384

# Every operation can give these responses, and the served document lists them in each operation.
x-common-responses:
  '400': {$ref: '#/components/responses/Wrong'}
  '405': {$ref: '#/components/responses/WrongMethod'}
  '429': {$ref: '#/components/responses/TooMany'}
  '500': {$ref: '#/components/responses/Internal'}
  '503': {$ref: '#/components/responses/NotNow'}

paths:
  /troubles:
    get:
      operationId: list_troubles
      x-required-role: viewer
      x-health: true
      tags: [Troubles]
      summary: List alerts
      description: >-
        Returns the cluster's active alerts, most severe first. An empty list means that there are no problems. An alert
        appears within a minute and disappears when its cause is gone. If many clients have the same alert, they share
        one row that has no `client_id` and has their number in `figures.clients`.
      responses:
        '200':
          description: The alerts.
          content: {application/json: {schema: {$ref: '#/components/schemas/Troubles'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /troubles/past:
    get:
      operationId: list_past_troubles
      x-required-role: viewer
      tags: [Troubles]
      summary: List past alerts
      description: >-
        Returns the alerts that have ended, latest first. Each node stores up to 500 alerts of the last seven days with
        its metrics history. The request is rejected if `history.enabled` is off.
      parameters:
        - {name: last, in: query, description: Return only the alerts that ended within this number of seconds., schema: {type: integer, minimum: 1, maximum: 2147483647}}
      responses:
        '200':
          description: The alerts.
          content: {application/json: {schema: {$ref: '#/components/schemas/PastTroubles'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /checklist:
    get:
      operationId: get_checklist
      x-required-role: viewer
      tags: [Troubles]
      summary: Check whether the cluster is ready for production
      description: >-
        Runs the production checklist on every node. Each node tries logins and topics against the authenticators and
        access rules of each listener and gateway. That creates no session and counts no failed login. External
        authentication servers are asked about random usernames. No item passes while a node does not answer.
      parameters:
        - name: skip
          in: query
          description: The IDs of the items or groups that are not checked.
          style: form
          explode: false
          schema: {type: array, maxItems: 100, items: {type: string}}
      responses:
        '200':
          description: The result, whether or not the cluster is ready.
          content: {application/json: {schema: {$ref: '#/components/schemas/Checklist'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /top/clients:
    get:
      operationId: top_clients
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: List the top clients by a metric
      description: >-
        Returns the clients with the highest value of one metric. Clients whose value is zero are omitted. The ranking by `queue`,
        `age` or `dropped` is current for up to 100,000 sessions per node. Any other ranking can be about ten seconds old.
      parameters:
        - name: by
          in: query
          description: The metric to rank by. It has the same name as the field in the result.
          schema: {$ref: '#/components/schemas/ClientFigure'}
        - {$ref: '#/components/parameters/top'}
        - {$ref: '#/components/parameters/node'}
      responses:
        '200':
          description: 'The clients, highest value first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Clients'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /usage:
    get:
      operationId: get_usage
      x-required-role: viewer
      x-redact: false
      tags: [Cluster]
      summary: List the largest users of disk space and memory
      description: >-
        Returns the 20 largest groups and holders of each node. A *holder* is a client's queue and subscriptions, the retained or
        delayed messages of one publisher, a stream, a connector's queue, or the queue for another node. When space is short, it is
        divided equally among the *groups*, and then among the holders of each. A measurement is reused for a second, and longer on
        a node with many sessions.
      parameters:
        - {$ref: '#/components/parameters/node'}
      responses:
        '200':
          description: The usage of the nodes.
          content: {application/json: {schema: {$ref: '#/components/schemas/Usage'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /top/topics:
    get:
      operationId: top_topics
      x-required-role: viewer
      x-redact: false
      tags: [Topics]
      summary: List the busiest topics
      description: >-
        The rates are estimated from a sample of the messages. A topic with less than 0.1% of the traffic may be
        missing.
      parameters:
        - name: by
          in: query
          schema: {type: string, enum: [messages, bytes], default: messages}
        - {$ref: '#/components/parameters/top'}
        - {$ref: '#/components/parameters/node'}
      responses:
        '200':
          description: 'The topics, busiest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/BusyTopics'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /groups:
    get:
      operationId: list_groups
      x-required-role: viewer
      x-redact: false
      tags: [Topics]
      summary: List shared subscriptions by queue length
      description: >-
        Returns the number of queued messages for each group and filter. A group with members on several nodes is one
        row.
      parameters:
        - {$ref: '#/components/parameters/top'}
      responses:
        '200':
          description: 'The groups, longest queue first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Groups'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /topics:
    get:
      operationId: browse_topics
      x-required-role: viewer
      x-redact: false
      tags: [Topics]
      summary: Browse the topic tree
      description: >-
        Returns the child levels of a topic, sorted by name. The tree consists of retained topics, subscription filters
        and currently busy topics. A page can be shorter than `limit` even if more follow, so continue until `next` is
        absent.
      parameters:
        - {name: under, in: query, description: The `topic` of the parent level. Omit it for the top level., schema: {type: string, maxLength: 65535}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: One page of levels.
          content: {application/json: {schema: {$ref: '#/components/schemas/TopicLevels'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /messages:
    get:
      operationId: watch_messages
      x-required-role: operator
      x-waits: true
      x-redact: false
      x-audit: coalesce
      tags: [Topics]
      summary: Watch the messages of a topic filter
      description: >-
        All nodes capture the matching messages from the first request until 30 seconds after the last, without
        subscribing. Each node captures at most 50 messages per second and keeps the latest 100; the others are counted
        in `missed`. At most 16 filters can be watched at once.
      parameters:
        - {name: filter, in: query, required: true, schema: {type: string, minLength: 1, maxLength: 4096}, example: 'plant/#'}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/decode'}
      responses:
        '200':
          description: 'The messages captured since the cursor, oldest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/WatchedMessages'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /publish:
    post:
      operationId: publish_message
      x-required-role: publisher
      x-also-allowed: [backend]
      x-leased: true
      x-max-body: 8388608
      x-max-body-follows: max_packet_size
      x-audit: never
      tags: [Topics]
      summary: Publish a message
      description: >-
        The access rules do not apply. A message with QoS 1 or 2 is stored before the response is sent. The body may have
        8 MiB, or 1 MiB plus twice `mqtt.max_packet_size` if that is more.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewMessage'}}}
      responses:
        '200':
          description: The message was published.
          content: {application/json: {schema: {$ref: '#/components/schemas/Published'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /publish/batch:
    post:
      operationId: publish_batch
      x-required-role: publisher
      x-also-allowed: [backend]
      x-leased: true
      x-max-body: 8388608
      x-max-body-follows: max_packet_size
      x-audit: never
      tags: [Topics]
      summary: Publish several messages
      description: >-
        Publishes up to 1,000 messages in order, as `publish_message` does. If any message is invalid or outside the key's topics,
        none is published. Otherwise each message has its own result, so check `error` in each.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewMessages'}}}
      responses:
        '200':
          description: 'The results, in the order of the messages.'
          content: {application/json: {schema: {$ref: '#/components/schemas/PublishResults'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /requests:
    post:
      operationId: send_request
      x-required-role: operator
      x-also-allowed: [backend]
      x-leased: true
      x-untimed: true
      x-waits: true
      x-max-body: 8388608
      x-max-body-follows: max_packet_size
      x-redact: false
      x-audit: never
      tags: [Topics]
      summary: Send a command and wait for the reply
      description: >-
        Publishes a command, and returns the reply that a device publishes on `reply_topic`, on any node. An MQTT 5 device
        gets a Response Topic and Correlation Data, and returns the latter with its reply. An MQTT 3 device gets neither, so
        put a unique ID into the payload, have the device repeat it, and pass it as `reply_contains`. The command expires
        after `timeout`, so a device that is offline gets it only if it returns in time.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewRequest'}}}
      responses:
        '200':
          description: The reply.
          content: {application/json: {schema: {$ref: '#/components/schemas/Reply'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409':
          description: 'No subscription matches the topic (`no_subscribers`), or the command was rejected. No device has received it.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
        '424':
          description: 'No reply has arrived in time (`no_reply`). The device may have run the command.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /delayed:
    get:
      operationId: list_delayed
      x-required-role: viewer
      x-redact: false
      tags: [Topics]
      summary: List delayed messages
      description: Returns the delayed messages of all nodes that are due first. Payloads are not included.
      parameters:
        - {$ref: '#/components/parameters/delayed_filter'}
        - {$ref: '#/components/parameters/delayed_publisher'}
        - {$ref: '#/components/parameters/top'}
      responses:
        '200':
          description: 'The messages, earliest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/DelayedMessages'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    delete:
      operationId: delete_delayed
      x-required-role: operator
      tags: [Topics]
      summary: Delete delayed messages
      description: >-
        Deletes the matching messages on all nodes, so that they are never published. At least one of `filter` and `client_id` is
        required. If a node does not confirm the deletion, the response is 503 and names that node. The other nodes have then
        deleted their messages, and the request can be repeated.
      parameters:
        - {$ref: '#/components/parameters/delayed_filter'}
        - {$ref: '#/components/parameters/delayed_publisher'}
      responses:
        '200':
          description: Every node has deleted its matching messages.
          content: {application/json: {schema: {$ref: '#/components/schemas/DelayedDeleted'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /delayed/payloads:
    get:
      operationId: list_delayed_payloads
      x-required-role: operator
      x-redact: false
      x-audit: coalesce
      tags: [Topics]
      summary: List delayed messages with their payloads
      description: Returns the same messages as `list_delayed`, with their payloads. Reading them does not change them.
      parameters:
        - {$ref: '#/components/parameters/delayed_filter'}
        - {$ref: '#/components/parameters/delayed_publisher'}
        - {$ref: '#/components/parameters/top'}
      responses:
        '200':
          description: 'The messages, earliest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/DelayedMessages'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /retained:
    get:
      operationId: get_retained
      x-required-role: operator
      x-also-allowed: [backend]
      x-redact: false
      x-audit: coalesce
      tags: [Topics]
      summary: Get the retained message of a topic
      description: Every node has the same retained messages. Reading one does not change it.
      parameters:
        - {name: topic, in: query, required: true, schema: {type: string, minLength: 1, maxLength: 65535}}
        - {$ref: '#/components/parameters/decode'}
      responses:
        '200':
          description: The message.
          content: {application/json: {schema: {$ref: '#/components/schemas/StoredMessage'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    delete:
      operationId: delete_retained
      x-required-role: operator
      x-also-allowed: [backend]
      tags: [Topics]
      summary: Delete retained messages
      description: Deletes the retained messages that match a filter, on all nodes. Subscribers are not notified.
      parameters:
        - {name: filter, in: query, required: true, description: A topic or a topic filter., schema: {type: string, minLength: 1, maxLength: 4096}}
      responses:
        '200':
          description: 'The number of deleted messages, which may be 0.'
          content: {application/json: {schema: {$ref: '#/components/schemas/RetainedDeleted'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /retained/messages:
    get:
      operationId: list_retained_messages
      x-required-role: operator
      x-also-allowed: [backend]
      x-redact: false
      x-audit: coalesce
      tags: [Topics]
      summary: List retained messages with their payloads
      description: >-
        Returns one page, sorted by topic. A page ends after 4 MiB, or earlier on a busy node, so it can be short although more messages follow. A topic that
        has a retained message throughout is returned exactly once, even if messages change between the pages.
      parameters:
        - {name: filter, in: query, description: 'A topic filter, such as `sensors/+/state`. In a URL, write `+` as `%2B` and `#` as `%23`.', schema: {type: string, minLength: 1, maxLength: 4096, default: '#'}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
        - name: max_payload
          in: query
          description: 'Longer payloads are truncated to this number of bytes. 0 returns complete payloads.'
          schema: {type: integer, minimum: 0, maximum: 268435455, default: 65536}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/RetainedMessages'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /clients:
    get:
      operationId: search_clients
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: Search clients
      description: >-
        Searches connected clients and offline clients that have a session. By default the result is sorted by client
        ID.
      parameters:
        - {$ref: '#/components/parameters/q'}
        - {$ref: '#/components/parameters/state'}
        - {$ref: '#/components/parameters/node'}
        - {name: username, in: query, description: Only clients with exactly this username., schema: {type: string, maxLength: 65535}}
        - {name: ip_address, in: query, description: Only connected clients with exactly this IP address., schema: {type: string, maxLength: 64}}
        - name: sort
          in: query
          description: 'A metric to sort by in descending order, or `client_id`.'
          schema: {$ref: '#/components/schemas/ClientOrder'}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: One page of clients.
          content: {application/json: {schema: {$ref: '#/components/schemas/Clients'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients/actions:
    post:
      operationId: act_on_clients
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-redact: false
      x-audit: request
      x-selectors: [client_ids, q]
      tags: [Clients]
      summary: Apply an action to many clients
      description: >-
        The request must state how many clients it expects to affect. If the search finds a different number, nothing is
        changed and the 409 response contains the actual number.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ClientAction'}}}
      responses:
        '200':
          description: The outcome.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientActionDone'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409':
          description: The search found a different number of clients.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientActionRefused'}}}

  /clients/{client_id}:
    get:
      operationId: get_client
      x-leased: true
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: Get a client
      description: 'Returns a connected client, or an offline client that has a session.'
      parameters:
        - {$ref: '#/components/parameters/client_id'}
      responses:
        '200':
          description: The client.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientDetail'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients/{client_id}/queue:
    get:
      operationId: get_client_queue
      x-required-role: operator
      x-redact: false
      x-audit: coalesce
      tags: [Clients]
      summary: List a client's queued messages
      description: Returns the oldest queued messages in delivery order. They remain in the queue.
      parameters:
        - {$ref: '#/components/parameters/client_id'}
        - {$ref: '#/components/parameters/top'}
      responses:
        '200':
          description: The first messages in the queue.
          content: {application/json: {schema: {$ref: '#/components/schemas/Queue'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients/{client_id}/subscriptions:
    post:
      operationId: subscribe_client
      x-required-role: operator
      x-audit: request
      tags: [Clients]
      summary: Subscribe a client
      description: Adds subscriptions to the session of a connected or offline client. Nothing changes if any filter is invalid.
      parameters:
        - {$ref: '#/components/parameters/client_id'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewSubscriptions'}}}
      responses:
        '204': {description: The session has the subscriptions.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: unsubscribe_client
      x-required-role: operator
      tags: [Clients]
      summary: Unsubscribe a client
      description: Removes a subscription from the session of a connected or offline client. It succeeds if the session has no such subscription.
      parameters:
        - {$ref: '#/components/parameters/client_id'}
        - {name: filter, in: query, required: true, description: 'The filter, as `search_subscriptions` lists it.', schema: {type: string, minLength: 1, maxLength: 4096}}
      responses:
        '204': {description: The session does not have the subscription.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients/{client_id}/watch:
    post:
      operationId: watch_client
      x-required-role: operator
      x-redact: false
      x-audit: coalesce
      x-safe: true
      tags: [Clients]
      summary: Watch a client's packets
      description: >-
        All nodes capture the client's packets, without payloads, from the first request until 30 seconds after the
        last. The client does not have to be connected yet. Each node keeps the latest 200 packets. At most 32 clients
        can be watched at once.
      parameters:
        - {$ref: '#/components/parameters/client_id'}
      responses:
        '200':
          description: 'The packets captured so far, oldest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Packets'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /subscriptions:
    get:
      operationId: search_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Topics]
      summary: Search subscriptions
      description: >-
        Searches the subscriptions of connected and offline clients, sorted by client ID and filter. A subscription must
        match every parameter that is given.
      parameters:
        - {name: client_id, in: query, description: Only results for this client ID., schema: {type: string, maxLength: 65535}}
        - {name: topic, in: query, description: Only subscriptions that match this topic., schema: {type: string, maxLength: 65535}}
        - {name: q, in: query, description: 'Only subscriptions whose filter starts with this text. With a leading `*`, the text may appear anywhere in the filter.', schema: {type: string, maxLength: 65535}}
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: One page of subscriptions.
          content: {application/json: {schema: {$ref: '#/components/schemas/Subscriptions'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /events:
    get:
      operationId: list_events
      x-required-role: viewer
      tags: [Clients]
      summary: List client events
      description: >-
        Returns connects, disconnects with their reasons, rejections, and the messages that were dropped for clients and connectors, newest first. Each node keeps
        its latest events in memory (`events.size`). Repeats of the same event for the same client are merged into one
        row with a count.
      parameters:
        - {name: client_id, in: query, description: Only results for this client ID., schema: {type: string, maxLength: 65535}}
        - {name: username, in: query, description: Only events for this username., schema: {type: string, maxLength: 65535}}
        - {name: connector, in: query, description: 'Only events of this connector, such as `bridge/hub`.', schema: {type: string, maxLength: 200}}
        - {name: topic, in: query, description: Only events whose topic equals or matches this filter., schema: {type: string, maxLength: 65535}}
        - {name: kind, in: query, description: Only events of this kind., schema: {$ref: '#/components/schemas/EventKind'}}
        - {name: before, in: query, description: Only events before this time., schema: {type: string, format: date-time}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: The events.
          content: {application/json: {schema: {$ref: '#/components/schemas/Events'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /history:
    get:
      operationId: get_history
      x-required-role: viewer
      tags: [History]
      summary: Get the metrics history
      description: >-
        Returns one series per node and metric, with marks for node starts, drains, alerts and changes to settings, plugins and
        members. The time range is clamped to the last seven days by the node's clock.
      parameters:
        - name: figures
          in: query
          description: Names of the metrics. The default is all metrics.
          style: form
          explode: false
          schema: {type: array, maxItems: 40, items: {type: string}}
        - {name: from, in: query, description: Start of the range. The default is `last` seconds before the end., schema: {type: string, format: date-time}}
        - {name: to, in: query, description: End of the range. The default is now., schema: {type: string, format: date-time}}
        - {name: last, in: query, description: 'Length of the range in seconds, used if `from` is absent. The default is one hour.', schema: {type: integer, minimum: 1, maximum: 2147483647}}
        - {name: points, in: query, description: Maximum number of values per series., schema: {type: integer, minimum: 1, maximum: 2000, default: 300}}
        - {$ref: '#/components/parameters/node'}
      responses:
        '200':
          description: The series.
          content: {application/json: {schema: {$ref: '#/components/schemas/History'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /tenants:
    get:
      operationId: list_tenants
      x-required-role: viewer
      tags: [Tenants]
      summary: List tenants
      description: Returns all tenants with their quotas and their usage.
      responses:
        '200':
          description: 'The tenants, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/TenantList'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_tenant
      x-required-role: admin
      tags: [Tenants]
      summary: Create a tenant
      description: >-
        The response is 409 if the name is in use, if a session, user, ban or message already has the tenant's prefix, if
        there are 10,000 tenants, or if a node runs a release without tenants. It is 503 while a node is down.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/TenantSpec'}}}
      responses:
        '201':
          description: The tenant.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Tenant'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /tenants/{tenant}:
    get:
      operationId: get_tenant
      x-required-role: viewer
      tags: [Tenants]
      summary: Get a tenant
      description: Returns a tenant with its quotas and its usage.
      parameters:
        - {$ref: '#/components/parameters/tenant_name'}
      responses:
        '200':
          description: The tenant.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Tenant'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    put:
      operationId: put_tenant
      x-required-role: admin
      tags: [Tenants]
      summary: Create a tenant or change its quotas
      description: A field that is omitted keeps its value. Lowering a quota disconnects no client.
      parameters:
        - {name: tenant, in: path, required: true, description: Name of the tenant., schema: {type: string, pattern: '^[a-z][a-z0-9-]{2,31}$', x-go-type: TenantName}, example: acme}
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/TenantSpec'}}}
      responses:
        '200':
          description: The tenant.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Tenant'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}
    delete:
      operationId: delete_tenant
      x-required-role: admin
      tags: [Tenants]
      summary: Delete a tenant and its data
      description: >-
        Disconnects the tenant's clients without their wills, and deletes its sessions, retained and delayed messages, device
        users, access lists and bans. The response is 409 while a filter of a stream names the tenant.
      parameters:
        - {$ref: '#/components/parameters/tenant_name'}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '202': {description: 'The clients of the tenant are refused, and it is listed with `deleting` until every node has removed its data.'}
        '204': {description: The tenant was deleted.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /streams:
    get:
      operationId: list_streams
      x-required-role: viewer
      x-redact: false
      tags: [Streams]
      summary: List streams
      description: >-
        Returns the streams of the cluster and those of this node's configuration file, and also streams that have
        messages but no definition. A stream whose home node does not respond is listed as `unavailable`.
      parameters:
        - name: covering
          in: query
          description: A topic or topic filter, such as `sensors/+/temp`. Only the stream that records all of it is returned, if there is one.
          schema: {type: string, minLength: 1, maxLength: 4096}
      responses:
        '200':
          description: 'The streams, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/StreamList'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_stream
      x-required-role: admin
      tags: [Streams]
      summary: Create a stream
      description: >-
        The stream records on all reachable nodes when the request returns. The response is 409 if the name is in use, if
        a filter overlaps a filter of another stream, if there are 100 streams, or if a node runs a release without
        streams. A stream can be created only while every node is up or has been adopted; otherwise the response is 503.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/StreamSpec'}}}
      responses:
        '201':
          description: The stream.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Stream'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /streams/{name}:
    get:
      operationId: get_stream
      x-required-role: viewer
      x-redact: false
      tags: [Streams]
      summary: Get a stream
      description: The response is 503 while the stream's home node is unreachable.
      parameters:
        - {$ref: '#/components/parameters/stream_name'}
      responses:
        '200':
          description: The stream.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Stream'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    put:
      operationId: put_stream
      x-required-role: admin
      tags: [Streams]
      summary: Create a stream or replace its definition
      description: >-
        Recorded messages are kept, unless they exceed the new limits. A limit that is omitted keeps its value. A stream
        from a configuration file cannot be changed (409).
      parameters:
        - {name: name, in: path, required: true, description: Name of the stream., schema: {type: string, pattern: '^[A-Za-z0-9_-]{1,64}$', x-go-type: StreamName}, example: plant}
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/StreamSpec'}}}
      responses:
        '200':
          description: The stream.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Stream'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}
    delete:
      operationId: delete_stream
      x-required-role: admin
      tags: [Streams]
      summary: Delete a stream and its messages
      description: A stream cannot be deleted while a configuration file defines it (409).
      parameters:
        - {$ref: '#/components/parameters/stream_name'}
        - name: keep_messages
          in: query
          description: Deletes only the definition. The stream stops recording, and keeps its messages.
          schema: {type: boolean, default: false}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '204': {description: The stream was deleted.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /streams/{name}/purge:
    post:
      operationId: purge_stream
      x-required-role: admin
      x-audit: request
      x-selectors: [before]
      tags: [Streams]
      summary: Remove messages from a stream
      description: Removes all messages, or those before an offset. The stream continues to record, and never reuses an offset.
      parameters:
        - {$ref: '#/components/parameters/stream_name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/StreamPurge'}}}
      responses:
        '200':
          description: The messages were removed.
          content: {application/json: {schema: {$ref: '#/components/schemas/StreamPurged'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /streams/{name}/messages:
    get:
      operationId: list_stream_messages
      x-required-role: operator
      x-also-allowed: [backend]
      x-waits: true
      x-redact: false
      x-audit: coalesce
      tags: [Streams]
      summary: Query the messages of a stream
      description: >-
        Returns one page. A request stops after 2 seconds of searching or 4 MiB of messages, or earlier on a busy node, so a page can be short or
        empty although more messages follow. Continue with `cursor` and the same other parameters until `next` is absent.
        To follow a stream, pass `stream_id` and `next_offset` as `position`, set `wait`, and look at `resume_offset`.
        Messages whose expiry interval has passed are never returned. A node runs at most 16 queries of streams without
        `wait` at once. Further ones wait for up to 5 seconds, and then get 503 `overloaded`.
      parameters:
        - {$ref: '#/components/parameters/stream_name'}
        - {$ref: '#/components/parameters/stream_filter'}
        - {$ref: '#/components/parameters/stream_since'}
        - {$ref: '#/components/parameters/stream_until'}
        - {$ref: '#/components/parameters/stream_offset'}
        - name: position
          in: query
          description: >-
            Where to continue, as `STREAM_ID:OFFSET`, such as the `position` of the last message that was processed. It
            takes precedence over `offset`, and needs the order `asc`. If the stream has been created again or restored
            since, the page has `resume_offset`, and begins there.
          schema: {type: string, maxLength: 1024}
        - name: order
          in: query
          description: '`asc` returns the oldest message first, and `desc` the newest.'
          schema: {type: string, enum: [asc, desc], x-enum-varnames: [StreamOldestFirst, StreamNewestFirst], default: asc}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/cursor'}
        - name: max_payload
          in: query
          description: 'Longer payloads are truncated to this number of bytes. 0 returns complete payloads.'
          schema: {type: integer, minimum: 0, maximum: 268435455, default: 65536}
        - name: wait
          in: query
          description: 'How long to wait for a message if there is none, in seconds. It needs the order `asc`.'
          schema: {type: integer, minimum: 0, maximum: 5, default: 0}
        - {$ref: '#/components/parameters/decode'}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/StreamMessages'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /streams/{name}/export:
    get:
      operationId: export_stream
      x-untimed: true
      x-required-role: operator
      x-also-allowed: [backend]
      x-redact: false
      x-audit: always
      tags: [Streams]
      summary: Download the messages of a stream
      description: >-
        Returns all matching messages with complete payloads, oldest first, up to the one that was newest when the export
        began. If the export fails after the response has begun, a last line gives the cause, and the connection is
        aborted. That includes the case that the stream's limits remove messages before the export has reached them. If
        the stream has lost messages to a damaged page, the header `X-Stream-Lost` has the last offset that is missing.
        The header `X-Stream-Gaps` has the first 20 offsets at which the export may lack messages, separated by commas.
      parameters:
        - {$ref: '#/components/parameters/stream_name'}
        - {$ref: '#/components/parameters/stream_filter'}
        - {$ref: '#/components/parameters/stream_since'}
        - {$ref: '#/components/parameters/stream_until'}
        - {$ref: '#/components/parameters/stream_offset'}
        - name: format
          in: query
          description: >-
            `jsonl` gives one `StreamMessage` per line. `csv` gives the columns `offset`, `time`, `topic`, `client_id`,
            `payload` and `encoding`, which is `text`, or `base64` for a binary payload. Text that a spreadsheet would
            run as a formula gets a leading apostrophe.
          schema: {type: string, enum: [jsonl, csv], x-enum-varnames: [StreamFormatJSONL, StreamFormatCSV], default: jsonl}
      responses:
        '200':
          description: The file.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /streams/{name}/series:
    get:
      operationId: get_stream_series
      x-required-role: operator
      x-also-allowed: [backend]
      x-redact: false
      x-audit: coalesce
      tags: [Streams]
      summary: Aggregate a numeric field over time
      description: >-
        Divides the period into equal intervals, and returns the count, minimum, maximum and average of each interval
        that has values. The period defaults to the times of the stream's oldest and newest messages. To zoom in, repeat
        the request with a shorter period; only the messages of that period are read. The stream is read from the newest
        message backward for at most 5 seconds.
      parameters:
        - {$ref: '#/components/parameters/stream_name'}
        - {$ref: '#/components/parameters/stream_filter'}
        - {$ref: '#/components/parameters/stream_since'}
        - {$ref: '#/components/parameters/stream_until'}
        - {$ref: '#/components/parameters/stream_offset'}
        - name: field
          in: query
          description: >-
            A dotted path in a JSON payload, such as `motor.temp`. An array element is written `values[1]`, counted from 1
            as in rules, and a key with special characters is written in double quotes. Without `field`, the payload itself
            is the number. A string that contains a number counts as that number, `true` as 1, and `false` as 0.
            A binary payload is read as a `DecodedPayload`, so the path of a Sparkplug metric is its name. Each Sparkplug
            sample counts at its own time, if it has arrived within a day after the period.
          schema: {type: string, maxLength: 1024}
        - name: points
          in: query
          description: The maximum number of intervals. An interval is a whole number of milliseconds.
          schema: {type: integer, minimum: 1, maximum: 2000, default: 200}
        - name: topics
          in: query
          description: Also returns a separate series for each of up to this many topics. Those with the newest values are chosen.
          schema: {type: integer, minimum: 1, maximum: 8}
      responses:
        '200':
          description: The series.
          content: {application/json: {schema: {$ref: '#/components/schemas/StreamSeries'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /rules:
    get:
      operationId: list_rules
      x-required-role: admin
      tags: [Rules]
      summary: List rules
      description: >-
        Returns the rules of the cluster and those of this node's configuration file. Counters are summed over all
        nodes.
      responses:
        '200':
          description: 'The rules, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleList'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_rule
      x-required-role: admin
      tags: [Rules]
      summary: Create a rule
      description: >-
        The rule is in effect on all reachable nodes when the request returns. The response is 409 if the name is in
        use, or if a node runs a release without rules.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/RuleSpec'}}}
      responses:
        '201':
          description: The rule.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Rule'}}}
        '400':
          description: 'The request is invalid, or the statement does not compile.'
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleFailure'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /rules/test:
    post:
      operationId: test_rule
      x-required-role: admin
      x-audit: never
      x-safe: true
      tags: [Rules]
      summary: Run a statement on a sample input
      description: >-
        Nothing is stored or sent.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/RuleTest'}}}
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleTestResult'}}}
        '400':
          description: 'The request is invalid, or the statement does not compile.'
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleFailure'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /rules/trial:
    post:
      operationId: try_rule
      x-required-role: admin
      x-audit: coalesce
      x-safe: true
      tags: [Rules]
      summary: Try a rule on live traffic or on recorded messages
      description: >-
        Runs an unsaved rule on the messages and events of all nodes, and sends nothing. The response comes when `limit`
        inputs have matched the FROM clause or after `seconds`. Repeat the request to watch for longer. At most 8 trials
        run at once. With `since`, the rule runs instead on the first `limit` recorded messages of that period that match
        the FROM clause, and `seconds` limits the search. Such inputs have no address. The response is then 409 unless
        one stream covers the FROM clause.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/RuleTrial'}}}
      responses:
        '200':
          description: The inputs and what the rule would have done.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleTrialResult'}}}
        '400':
          description: 'The request is invalid, or the statement does not compile.'
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleFailure'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /rules/{name}:
    get:
      operationId: get_rule
      x-required-role: admin
      tags: [Rules]
      summary: Get a rule
      description: >-
        The response includes the latest errors with their inputs.
      parameters:
        - {name: name, in: path, required: true, description: Name of the rule., schema: {type: string}}
      responses:
        '200':
          description: The rule.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Rule'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    put:
      operationId: put_rule
      x-required-role: admin
      tags: [Rules]
      summary: Create or replace a rule
      description: >-
        Rows that the rule has already queued are kept. A rule from a configuration file cannot be changed (409).
      parameters:
        - {name: name, in: path, required: true, description: Name of the rule., schema: {type: string, pattern: '^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,127}$'}}
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/RuleSpec'}}}
      responses:
        '200':
          description: The rule.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Rule'}}}
        '400':
          description: 'The request is invalid, or the statement does not compile.'
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleFailure'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}
    delete:
      operationId: delete_rule
      x-required-role: admin
      tags: [Rules]
      summary: Delete a rule
      description: >-
        Rows that the rule has already queued are still sent. A rule from a configuration file cannot be deleted (409).
      parameters:
        - {name: name, in: path, required: true, description: Name of the rule., schema: {type: string}}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '204': {description: The rule was deleted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /rules/{name}/backfill:
    post:
      operationId: start_backfill
      x-required-role: admin
      x-audit: request
      tags: [Rules]
      summary: Run a rule on recorded messages
      description: >-
        Starts to run the rule's `sink` actions on the recorded messages of a period. Other actions are skipped. Each row
        is queued once, even across a crash or the loss of a node. Rows that the rule has produced from live traffic are
        not recognized, so by default the period ends at the rule's creation. The backfill pauses while a sink's queue is more than half full,
        and fails if the rule is changed. The response is 409 if the rule is disabled, has no `sink` action or already
        has a running backfill, or unless one stream covers its FROM clause.
      parameters:
        - {name: name, in: path, required: true, description: Name of the rule., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/BackfillPeriod'}}}
      responses:
        '202':
          description: The backfill has started.
          content: {application/json: {schema: {$ref: '#/components/schemas/Backfill'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
    get:
      operationId: get_backfill
      x-required-role: admin
      tags: [Rules]
      summary: Get the latest backfill of a rule
      description: The response is 404 if the rule has none.
      parameters:
        - {name: name, in: path, required: true, description: Name of the rule., schema: {type: string}}
      responses:
        '200':
          description: The backfill.
          content: {application/json: {schema: {$ref: '#/components/schemas/Backfill'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    delete:
      operationId: cancel_backfill
      x-required-role: admin
      tags: [Rules]
      summary: Cancel a backfill, or forget one that has ended
      description: >-
        A running backfill gets the state `failed` and keeps its position, so that it can be resumed. Rows that it has
        already queued are still sent.
      parameters:
        - {name: name, in: path, required: true, description: Name of the rule., schema: {type: string}}
      responses:
        '204': {description: The rule has no running backfill any more.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /sinks:
    get:
      operationId: list_sinks
      x-required-role: admin
      tags: [Rules]
      summary: List sinks
      description: >-
        Returns the sinks of the cluster and those of this node's configuration file, with their state on each node. To
        stop or start a sink, or to see its dead letters, use the connector operations with the kind `sink`.
      responses:
        '200':
          description: 'The sinks, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/SinkList'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_sink
      x-required-role: admin
      tags: [Rules]
      summary: Create a sink
      description: >-
        The settings are checked, but the server need not be reachable. The response is 409 if the name is in use, or if
        a node runs a release without rules.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/SinkSpec'}}}
      responses:
        '201':
          description: The sink.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Sink'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /sinks/test:
    post:
      operationId: test_sink
      x-required-role: admin
      x-safe: true
      tags: [Rules]
      summary: Test a sink's connection
      description: >-
        Connects from this node, checks as far as possible that a row could be written, and writes none. If `name` is that of an existing sink, masked secrets are taken from
        it.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/SinkSpec'}}}
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {$ref: '#/components/schemas/SinkTestResult'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /sinks/{name}:
    get:
      operationId: get_sink
      x-required-role: admin
      tags: [Rules]
      summary: Get a sink
      description: >-
        Secrets are masked.
      parameters:
        - {name: name, in: path, required: true, description: Name of the sink., schema: {type: string}}
      responses:
        '200':
          description: The sink.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Sink'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    put:
      operationId: put_sink
      x-required-role: admin
      tags: [Rules]
      summary: Create or replace a sink
      description: >-
        Queued rows are kept, and are sent with the new settings. A secret that is sent back masked keeps its value,
        unless the URL changes. A sink from a configuration file cannot be changed (409).
      parameters:
        - {name: name, in: path, required: true, description: Name of the sink., schema: {type: string, pattern: '^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,127}$'}}
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/SinkSpec'}}}
      responses:
        '200':
          description: The sink.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Sink'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}
    delete:
      operationId: delete_sink
      x-required-role: admin
      tags: [Rules]
      summary: Delete a sink
      description: >-
        Queued rows stay until the connector action `purge`, or until a sink of the same name sends them. The response
        is 409 if a rule uses the sink, or if the sink is from a configuration file.
      parameters:
        - {name: name, in: path, required: true, description: Name of the sink., schema: {type: string}}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '204': {description: The sink was deleted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /sink_types:
    get:
      operationId: list_sink_types
      x-required-role: admin
      tags: [Rules]
      summary: List the types of sinks
      description: >-
        Describes the settings of each type, for building forms.
      responses:
        '200':
          description: The types.
          content: {application/json: {schema: {$ref: '#/components/schemas/SinkTypes'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /schemas:
    get:
      operationId: list_schemas
      x-required-role: admin
      tags: [Rules]
      summary: List schemas
      description: >-
        Returns the schemas of the cluster and those of this node's configuration file.
      responses:
        '200':
          description: 'The schemas, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/PayloadSchemaList'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /schemas/{name}:
    get:
      operationId: get_schema
      x-required-role: admin
      tags: [Rules]
      summary: Get a schema
      description: >-
        Returns the definition of a schema, with its warnings and the rules and validations that use it.
      parameters:
        - {name: name, in: path, required: true, description: Name of the schema., schema: {type: string}}
      responses:
        '200':
          description: The schema.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/PayloadSchema'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    put:
      operationId: put_schema
      x-required-role: admin
      x-max-body: 4194304 # a schema of 1 MiB in Base64, or with its quotes escaped
      tags: [Rules]
      summary: Create or replace a schema
      description: >-
        The schema takes effect on all nodes. The response is 409 if it lacks a message type that a validation uses, if a
        configuration file defines the name, or if a node runs a release without stored schemas.
      parameters:
        - {name: name, in: path, required: true, description: Name of the schema., schema: {type: string, pattern: '^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,127}$'}}
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PayloadSchemaSpec'}}}
      responses:
        '200':
          description: The schema.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/PayloadSchema'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}
    delete:
      operationId: delete_schema
      x-required-role: admin
      tags: [Rules]
      summary: Delete a schema
      description: >-
        The response is 409 if a rule or a validation uses the schema, or if the schema is from a configuration file.
      parameters:
        - {name: name, in: path, required: true, description: Name of the schema., schema: {type: string}}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '204': {description: The schema was deleted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /validations:
    get:
      operationId: list_validations
      x-required-role: admin
      tags: [Rules]
      summary: List validations
      description: >-
        Returns the validations of the cluster and those of this node's configuration file.
      responses:
        '200':
          description: 'The validations, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/ValidationList'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /validations/{name}:
    get:
      operationId: get_validation
      x-required-role: admin
      tags: [Rules]
      summary: Get a validation
      description: >-
        Returns the definition of a validation, with the counters and the latest failures of all nodes.
      parameters:
        - {name: name, in: path, required: true, description: Name of the validation., schema: {type: string}}
      responses:
        '200':
          description: The validation.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Validation'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    put:
      operationId: put_validation
      x-required-role: admin
      tags: [Rules]
      summary: Create or replace a validation
      description: >-
        The validation takes effect on all nodes. Its schema must have been created through the API. The response is 409
        if a configuration file defines the name, or if a node runs a release without stored validations.
      parameters:
        - {name: name, in: path, required: true, description: Name of the validation., schema: {type: string, pattern: '^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,127}$'}}
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ValidationSpec'}}}
      responses:
        '200':
          description: The validation.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Validation'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}
    delete:
      operationId: delete_validation
      x-required-role: admin
      tags: [Rules]
      summary: Delete a validation
      description: >-
        The response is 409 if the validation is from a configuration file.
      parameters:
        - {name: name, in: path, required: true, description: Name of the validation., schema: {type: string}}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '204': {description: The validation was deleted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /explain:
    post:
      operationId: explain
      x-required-role: viewer
      x-audit: never
      x-safe: true
      tags: [Topics]
      summary: Explain whether a message would be delivered
      description: >-
        Follows a hypothetical message from its publisher to its receivers through login, limits, access rules, topic rewriting,
        validations, rules, routing, shared subscriptions, queuing and delivery. Bridges, sinks, web hooks and streams are receivers too.
        With a payload, the validations and rules run on it. Nothing is published, sent, counted or stored, and no script or
        external backend is called.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Question'}}}
      responses:
        '200':
          description: The steps.
          content: {application/json: {schema: {$ref: '#/components/schemas/Explanation'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /nodes:
    get:
      operationId: list_nodes
      x-required-role: viewer
      tags: [Cluster]
      summary: List the nodes
      description: >-
        Returns the state of each cluster member. For a node that is down, only its name, its release and a note are
        available. The response also shows where the sessions of each node are replicated.
      responses:
        '200':
          description: 'The nodes sorted by name, including those that are down.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Nodes'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /backup:
    post:
      operationId: create_backup
      x-required-role: admin
      tags: [Cluster]
      summary: Download a full backup
      description: >-
        Streams a backup of the whole cluster: metadata, persistent sessions with their queues, retained and delayed
        messages, and the queues of web hooks, bridges and sinks. It includes every message that was acknowledged before
        the request and has not been delivered yet. The backup contains secrets, so store it securely. If the backup
        fails after the response has begun, a last line gives the cause, and the connection is aborted. Restore the
        file with `lacewing ctl restore`.
      parameters:
        - name: partial
          in: query
          description: >-
            Accept a backup that lacks the data of nodes that are down, which the header `X-Cluster-Partial` names, or of
            damaged files. `lacewing ctl restore --check` names everything that is missing.
          schema: {type: boolean, default: false}
        - name: wait
          in: query
          description: 'How long to wait for an adoption or for the messages between nodes, in seconds.'
          schema: {type: integer, minimum: 1, maximum: 3600, default: 60}
      responses:
        '200':
          description: The backup.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
        '503':
          description: A complete backup is not possible at the moment, usually because a node is down.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /nodes/{node}/drain:
    post:
      operationId: drain_node
      x-required-role: operator
      tags: [Cluster]
      summary: Drain a node
      description: >-
        The node stops accepting clients and moves its sessions to the other nodes. The request returns immediately;
        `list_nodes` shows the progress. The request is rejected if no other node serves clients; see `force_drain_node`.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '204': {description: The drain has started.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: stop_draining_node
      x-required-role: operator
      tags: [Cluster]
      summary: Stop draining a node
      description: >-
        Cancels the drain, so that the node accepts clients again. Sessions that have already moved stay on their new
        nodes.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '204': {description: The node accepts clients.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /nodes/{node}/drain/force:
    post:
      operationId: force_drain_node
      x-required-role: operator
      tags: [Cluster]
      summary: Drain a node even if no other node serves clients
      description: >-
        Like `drain_node`, but also drains the last serving node. No client can connect then, and the sessions stay on
        the node until another node can take them.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '204': {description: The drain has started.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /nodes/{node}/leave:
    post:
      operationId: remove_node
      x-required-role: admin
      x-audit-first: true
      tags: [Cluster]
      summary: Remove a node from the cluster
      description: >-
        A running node must be drained first. A node that is down is removed by force, and any sessions and messages
        that it still had remain only on its disk.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '204': {description: The node is no longer a member.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /setup:
    get:
      operationId: get_setup
      x-required-role: viewer
      tags: [Cluster]
      summary: Get the client addresses and their protection
      description: Returns where clients connect, and whether they can do so without credentials.
      responses:
        '200':
          description: The setup.
          content: {application/json: {schema: {$ref: '#/components/schemas/Setup'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /certificates:
    get:
      operationId: list_certificates
      x-required-role: viewer
      tags: [Cluster]
      summary: List the server certificates
      description: Returns the certificate that each TLS listener of each node presents.
      responses:
        '200':
          description: The certificates by node.
          content: {application/json: {schema: {$ref: '#/components/schemas/ServerCertificates'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /certificates/reload:
    post:
      operationId: reload_certificates
      x-required-role: operator
      tags: [Cluster]
      summary: Reload the certificates
      description: All nodes reload their certificate files. A listener whose files are invalid keeps its certificate.
      responses:
        '204': {description: The certificates were reloaded.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /nodes/{node}/settings:
    get:
      operationId: describe_settings
      x-required-role: viewer
      tags: [Cluster]
      summary: List the settings of a node
      description: Returns every setting with its type, default and origin, and with its configured and effective values. Secrets are masked.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '200':
          description: 'The settings, in the order of the configuration reference.'
          content: {application/json: {schema: {$ref: '#/components/schemas/DescribedSettings'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /plugins:
    get:
      operationId: list_plugin_states
      x-required-role: viewer
      tags: [Cluster]
      summary: List the plugins of all nodes
      description: Returns one row per plugin and node.
      responses:
        '200':
          description: The plugins by node.
          content: {application/json: {schema: {$ref: '#/components/schemas/PluginStates'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /plugins/{name}/settings:
    patch:
      operationId: change_plugin_settings
      x-required-role: admin
      tags: [Cluster]
      summary: Change some settings of a plugin
      description: >-
        Stores the values that differ from those in effect, or with `store_all` every value. The plugin's other keys keep following the configuration file.
        Nothing is changed if a node rejects the result, or while a node that the request concerns is down.
      parameters:
        - {name: name, in: path, required: true, description: Name of the plugin., schema: {type: string}, example: emqx_bridge_mqtt}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PluginSettingsChange'}}}
      responses:
        '204': {description: The settings are in effect.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /plugins/{name}/test:
    post:
      operationId: test_plugin
      x-required-role: admin
      x-safe: true
      tags: [Cluster]
      summary: Test a plugin's settings against its server
      description: >-
        Each node logs in to the plugin's server with the settings that the change would give it, and runs the plugin's queries for a
        made-up client. The web hook posts one event with the action `test`. Nothing is stored, and the plugin need not be loaded.
        If the change names another server, it must also have the secrets. `force` and `base_etags` have no effect.
      parameters:
        - {name: name, in: path, required: true, description: Name of the plugin., schema: {type: string}, example: emqx_auth_pgsql}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PluginSettingsChange'}}}
      responses:
        '200':
          description: The results by node.
          content: {application/json: {schema: {$ref: '#/components/schemas/PluginTestResult'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /connection-test:
    post:
      operationId: test_reachability
      x-required-role: admin
      x-audit: request
      x-safe: true
      tags: [Cluster]
      summary: Test whether the nodes can reach a server
      description: Each node opens a TCP connection and closes it again. Nothing is sent, so credentials are not checked.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ReachabilityTest'}}}
      responses:
        '200':
          description: The result on each node.
          content: {application/json: {schema: {$ref: '#/components/schemas/Reachabilities'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /listeners:
    get:
      operationId: list_listeners
      x-required-role: viewer
      tags: [Cluster]
      summary: List the MQTT listeners
      description: 'Returns the configured MQTT listeners of all nodes, whether open or closed.'
      responses:
        '200':
          description: The listeners by node.
          content: {application/json: {schema: {$ref: '#/components/schemas/Listeners'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /nodes/{node}/listeners/{name}/stop:
    post:
      operationId: stop_listener
      x-required-role: operator
      tags: [Cluster]
      summary: Stop a listener
      description: Existing connections stay open. The listener opens again when the node restarts.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
        - {$ref: '#/components/parameters/of_listener'}
      responses:
        '204': {description: The listener is closed.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /nodes/{node}/listeners/{name}/restart:
    post:
      operationId: restart_listener
      x-required-role: operator
      tags: [Cluster]
      summary: Restart a listener
      description: 'Closes the listener if it is open, then opens it with its current configuration.'
      parameters:
        - {$ref: '#/components/parameters/of_node'}
        - {$ref: '#/components/parameters/of_listener'}
      responses:
        '204': {description: The listener is open.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /acl:
    get:
      operationId: get_access_rules
      x-required-role: viewer
      x-redact: false
      tags: [Access]
      summary: Get the access rules
      description: >-
        Returns the cluster's rules, or the rules of the responding node if the nodes use their own ACL files. It also
        says which rules each node has in effect.
      responses:
        '200':
          description: The rules.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessRules'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    put:
      operationId: put_access_rules
      x-required-role: admin
      x-max-body: 9437184 # 4 MiB of rules, with every character escaped
      tags: [Access]
      summary: Replace the cluster's access rules
      description: >-
        Stores the rules as a new version, which all nodes then use in place of their ACL files. Subscriptions that the
        rules deny are suspended until the rules allow them. If the text equals that of the current version, no version
        is added. A syntax error is reported as `line N: reason`.
      parameters:
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/AccessRulesChange'}}}
      responses:
        '200':
          description: The rules are stored.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessRulesApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /acl/dry_run:
    post:
      operationId: dry_run_access_rules
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-max-body: 9437184
      x-redact: false
      x-audit: never
      x-safe: true
      tags: [Access]
      summary: Show who would lose access
      description: >-
        Checks the subscriptions of all sessions, the wills of connected clients, and the topics that connected clients
        have recently published to. Nothing is changed. A provisioner can try only `user` and `groups`, and gets the counts without `items`.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/AccessDryRunRequest'}}}
      responses:
        '200':
          description: What would be denied.
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessDryRun'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /acl/rollback:
    post:
      operationId: roll_back_access_rules
      x-required-role: admin
      tags: [Access]
      summary: Return to earlier access rules
      description: >-
        Stores a copy of an earlier version as a new version. Subscriptions that were removed are not restored, so
        clients have to subscribe again.
      parameters:
        - {$ref: '#/components/parameters/if_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/AccessRulesRollback'}}}
      responses:
        '200':
          description: The rules are stored.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessRulesApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /acl/versions:
    get:
      operationId: list_access_rule_versions
      x-required-role: viewer
      x-redact: false
      tags: [Access]
      summary: List the versions of the access rules
      description: The cluster keeps the last 20 versions, or fewer if they are large.
      responses:
        '200':
          description: 'The versions without their texts, newest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessRuleVersions'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /acl/versions/{version}:
    get:
      operationId: get_access_rule_version
      x-required-role: viewer
      x-redact: false
      tags: [Access]
      summary: Get one version of the access rules
      description: Returns a stored version with its text.
      parameters:
        - {name: version, in: path, required: true, description: Number of the version., schema: {type: integer, minimum: 1}}
      responses:
        '200':
          description: The version.
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessRuleVersion'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /acl/users:
    get:
      operationId: list_user_access
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Access]
      summary: List the access rules of users
      description: >-
        Each username can have a list of access rules. It is checked before the list for all clients, which is checked
        before the cluster's rules or the ACL file. A list does not need a device user of that name.
      parameters:
        - {name: q, in: query, description: 'Text that the username contains, ignoring case.', schema: {type: string, maxLength: 65535}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: 'One page of lists, sorted by username.'
          content: {application/json: {schema: {$ref: '#/components/schemas/UserAccessPage'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    put:
      operationId: put_user_access
      x-required-role: admin
      x-also-allowed: [provisioner]
      x-max-body: 8388608
      tags: [Access]
      summary: Create or replace the access rules of users
      description: >-
        Either all lists are stored or none. The lists of other users are unchanged. The rules apply when the request
        returns, also to existing subscriptions, except on the nodes in `pending_nodes`.
        A user whose list loses its last allow rule stays `confined`. `If-Match` and
        `If-None-Match` need a request with exactly one list, and refer to that list.
      parameters:
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/UserAccessChange'}}}
      responses:
        '200':
          description: The lists were stored.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/UserAccessApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /acl/user:
    get:
      operationId: get_user_access
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Access]
      summary: Get the access rules of a user
      parameters:
        - {$ref: '#/components/parameters/acl_username'}
      responses:
        '200':
          description: The list.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/UserAccess'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    delete:
      operationId: delete_user_access
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Access]
      summary: Delete the access rules of a user
      description: >-
        With `mqtt.acl_nomatch = auto`, a user whose list had an allow rule keeps an empty list with `confined`, so that the
        deletion does not grant it every topic. Subscriptions are checked five seconds later, or at once if the list had no allow rule.
      parameters:
        - {$ref: '#/components/parameters/acl_username'}
        - {name: unconfine, in: query, description: 'Leave no empty list, so that the user may use every topic that no other rule denies.', schema: {type: boolean, default: false}}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '200':
          description: The list was deleted.
          content: {application/json: {schema: {$ref: '#/components/schemas/UserAccessApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /acl/all_clients:
    get:
      operationId: get_common_access
      x-required-role: viewer
      x-redact: false
      tags: [Access]
      summary: Get the list of access rules for all clients
      responses:
        '200':
          description: 'The list, which may be empty.'
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/CommonAccess'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    put:
      operationId: put_common_access
      x-required-role: admin
      tags: [Access]
      summary: Replace the list of access rules for all clients
      parameters:
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/CommonAccess'}}}
      responses:
        '200':
          description: The list was stored.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/UserAccessApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /acl/groups:
    get:
      operationId: list_access_groups
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Access]
      summary: List access groups
      description: >-
        A group is a named set of allow rules. The groups of a user are checked after its own list, and before the list for all clients.
        They have no order, and do not nest.
      parameters:
        - {name: name, in: query, description: Only the group with exactly this name., schema: {type: string, minLength: 1, maxLength: 256}}
        - {name: q, in: query, description: 'Text that the name contains, ignoring case.', schema: {type: string, maxLength: 256}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: 'One page of groups, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessGroups'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    patch:
      operationId: change_access_groups
      x-required-role: admin
      x-also-allowed: [provisioner]
      x-max-body: 8388608
      tags: [Access]
      summary: Create, change or delete access groups
      description: >-
        Either all changes are stored or none, so one request can move a device from one group to another. They apply when the
        request returns, also to existing subscriptions, except on the nodes in `pending_nodes`. A user that joins a group is
        confined, and stays so after its membership has ended. The status is 404 if a group or a rule to remove does not exist.
        With `cleanup`, the request then deletes the sessions and retained messages from before a sale.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/GroupChanges'}}}
      responses:
        '200':
          description: The changes were stored.
          content: {application/json: {schema: {$ref: '#/components/schemas/GroupsApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /acl/memberships:
    get:
      operationId: list_group_memberships
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Access]
      summary: List the members of access groups
      description: Returns the memberships that have not expired and match all given filters.
      parameters:
        - {name: group, in: query, description: Only the members of this group., schema: {type: string, minLength: 1, maxLength: 256}}
        - {name: username, in: query, description: Only the memberships of this user., schema: {type: string, minLength: 1, maxLength: 65535}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: 'One page of memberships, sorted by group and username.'
          content: {application/json: {schema: {$ref: '#/components/schemas/GroupMemberships'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /acl/grants:
    get:
      operationId: list_topic_grants
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Access]
      summary: List who may use a topic
      description: >-
        Returns the allow rules of lists, groups and the responding node's common rules that match the topic, or any topic of a filter.
        A group's rule appears once for the group, and once for each member. A rule is left out if an earlier deny rule takes the whole
        topic from its user. A placeholder other than the username matches any text. Superusers, zones without rules, tokens and
        external backends are not covered.
      parameters:
        - {name: topic, in: query, required: true, description: "A topic or filter. A tenant's topic begins with `$tenant/NAME/`.", schema: {type: string, minLength: 1, maxLength: 65535}}
        - {name: action, in: query, description: Only the grants of this action., schema: {type: string, enum: [publish, subscribe], x-go-type: string}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: 'One page of grants, sorted by action, and then in the order in which their sources are checked.'
          content: {application/json: {schema: {$ref: '#/components/schemas/TopicGrants'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /auth/test:
    post:
      operationId: test_login
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-audit: coalesce
      x-safe: true
      tags: [Access]
      summary: Test a login and topic access
      description: >-
        Runs the authenticators in order, then the sources of access rules, until one decides. No client connects and nothing is
        published. Databases and external services receive the same queries as for a real login.
        An API key or a provisioner cannot test a password. It must give `username` and `topic`, which must be within the key's topics
        if it has any, and the client is then tested as if it had sent the right password.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/LoginTest'}}}
      responses:
        '200':
          description: The decision of each authenticator and each source of access rules.
          content: {application/json: {schema: {$ref: '#/components/schemas/LoginTested'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /bans:
    get:
      operationId: list_bans
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Bans]
      summary: List bans
      description: Returns the bans that have not expired and match all given filters. A cluster holds at most 100,000 bans.
      parameters:
        - {name: type, in: query, description: Only bans of this type., schema: {$ref: '#/components/schemas/BanType'}}
        - {name: value, in: query, description: 'Only bans on exactly this client ID, username, IP address or range.', schema: {type: string, minLength: 1, maxLength: 65536}}
        - {name: q, in: query, description: 'Text that the value, the reason or the author contains, ignoring case, or an IP address that a banned range contains.', schema: {type: string, maxLength: 65535}}
        - {name: address, in: query, description: 'Only bans on this IP address, or on a range that contains it.', schema: {type: string, minLength: 1, maxLength: 100}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: 'One page of bans, sorted by type and value.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Bans'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_ban
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-leased: true
      x-redact: false
      tags: [Bans]
      summary: Ban clients
      description: >-
        Adds a ban or replaces the one with the same type and value, unless that lasts longer. To shorten a ban, lift it first. Unlike `create_banned` of REST API v3, it also
        disconnects the matching clients, unless `disconnect` is false.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewBan'}}}
      responses:
        '200':
          description: The ban is stored.
          content: {application/json: {schema: {$ref: '#/components/schemas/BanApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: delete_ban
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-leased: true
      tags: [Bans]
      summary: Lift a ban
      parameters:
        - {name: type, in: query, required: true, description: What the ban applies to., schema: {$ref: '#/components/schemas/BanType'}}
        - {name: value, in: query, required: true, description: 'The client ID, username, IP address or range.', schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The ban was lifted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /device_users:
    get:
      operationId: list_device_users
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Device users]
      summary: List device users
      description: >-
        Device users are the names and passwords that the plugins `auth_username` and `auth_clientid` check. They can be
        managed here while the plugin is not loaded.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
        - {name: name, in: query, description: Only the user with exactly this name. The other filters are then ignored., schema: {type: string}}
        - {name: q, in: query, description: 'Text that the name contains, ignoring case.', schema: {type: string, maxLength: 65535}}
        - name: state
          in: query
          description: >-
            Adds the field `connected`, and selects users by it. A user that has never connected is offline. While a node does not
            respond, `connected` is absent for the users that no other node has, and `offline` does not select them. A page can then
            be short, as it can be when few users match, so continue until `next` is absent. `total` ignores this parameter.
          schema: {type: string, enum: [any, connected, offline], x-enum-varnames: [DeviceUsersAny, DeviceUsersConnected, DeviceUsersOffline]}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: 'One page of users, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUsers'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: add_device_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Device users]
      summary: Add a device user
      description: The request is refused if the user exists. To add or change a user in one request, call `set_device_user_password` with `create=true`.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserPassword'}}}
      responses:
        '204': {description: The user was added.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
    put:
      operationId: set_device_user_password
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Device users]
      summary: Change the password of a device user, or create the user
      description: >-
        All nodes disconnect the clients of the user, unless `disconnect` is false, or the password is the same as before and
        the user loses no superuser flag. Their sessions stay. Repeating a request therefore disconnects nobody.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
        - name: create
          in: query
          description: Add the user if it does not exist, as `add_device_user` does. Otherwise an unknown user gets 404.
          schema: {type: boolean, default: false}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserPassword'}}}
      responses:
        '204': {description: 'The user existed, and now has this password.'}
        '201': {description: 'The user was added, which needs `create`.'}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: delete_device_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Device users]
      summary: Delete a device user
      description: All nodes disconnect the clients that logged in as this user. A user of the kind `username` is deleted with its access rules. Its sessions stay; `delete_device_users` can end them.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
        - {name: name, in: query, required: true, description: The username or client ID., schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The user was deleted.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /device_users/delete:
    post:
      operationId: delete_device_users
      x-required-role: admin
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Device users]
      summary: Delete device users, and optionally end their sessions
      description: >-
        Deletes the users in one step, and disconnects their clients. Users of the kind `username` are deleted with their
        access rules. Unknown names are skipped, so the request is safe to repeat. It makes one entry in the audit log.
        To retire devices, set `end_sessions`. If the response then has `pending_nodes`, sessions may remain on those nodes, so
        repeat the request before you use a name again.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserNames'}}}
      responses:
        '200':
          description: 'None of the users exists any more, unless this was a dry run.'
          content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUsersDeleted'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /device_users/superuser:
    put:
      operationId: set_device_user_superuser
      x-required-role: admin
      x-audit: request
      tags: [Device users]
      summary: Set or clear the superuser flag of a device user
      description: >-
        A superuser bypasses all access rules. The change takes effect at the user's next login. All nodes disconnect the clients
        of a user that loses the flag, unless `disconnect` is false.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserSuperuser'}}}
      responses:
        '204': {description: The flag was changed.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /device_users/export:
    get:
      operationId: export_device_users
      x-untimed: true
      x-required-role: admin
      x-audit: always
      tags: [Device users]
      summary: Export device users
      description: Returns all users with their password hashes, as a file that `import_device_users` accepts.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
        - name: format
          in: query
          description: The file format.
          schema: {type: string, enum: [csv, json], x-enum-varnames: [DeviceUserFormatCSV, DeviceUserFormatJSON], default: csv}
      responses:
        '200':
          description: The file.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /device_users/imports:
    get:
      operationId: list_device_user_imports
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Device users]
      summary: List imports
      description: Returns the running and recent imports of all nodes.
      responses:
        '200':
          description: 'The imports by node, oldest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserImports'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: import_device_users
      x-required-role: admin
      x-also-allowed: [provisioner]
      x-max-body: 67108864
      x-max-body-follows: memory
      tags: [Device users]
      summary: Import device users
      description: >-
        The body is a CSV or JSON file of at most 1 GiB. Send its bytes, and do not encode them as a JSON string. Above 64 MiB or an eighth of its memory limit, the node must
        have ten times the file's size in spare memory. The format and the encoding are detected. The whole file is checked first, and nothing is imported
        if any line has an error. The import then runs in the background. Poll `get_device_user_import` until its state
        is no longer `hashing` or `storing`. A node runs one import at a time.
      parameters:
        - {$ref: '#/components/parameters/device_user_kind'}
        - name: existing
          in: query
          description: What to do with a user that already exists.
          schema: {type: string, enum: [error, skip, replace], x-enum-varnames: [ExistingUserError, ExistingUserSkip, ExistingUserReplace], default: error}
        - name: algorithm
          in: query
          description: >-
            The hash algorithm of the rows that name none. If the file has no column `password_hash`, the column `password`
            is then read as hashes. `plain` says that the values are passwords, even if they look like hashes.
          schema:
            type: string
            enum: [plain, md5, sha, sha1, sha224, sha256, sha384, sha512, bcrypt]
            x-enum-varnames: [ImportPlain, ImportMD5, ImportSHA, ImportSHA1, ImportSHA224, ImportSHA256, ImportSHA384, ImportSHA512, ImportBcrypt]
        - name: salt_position
          in: query
          description: 'Whether the salt was put before or after the password, for the rows that do not say. `disable` ignores the salt.'
          schema: {type: string, enum: [prefix, suffix, disable], x-enum-varnames: [SaltPrefix, SaltSuffix, SaltDisable]}
        - {name: disconnect, in: query, description: 'Whether to disconnect the clients of all users that are replaced, even if a password is the same. An import that replaces a user needs it.', schema: {type: boolean}}
        - {name: dry_run, in: query, description: 'Only check the file. The state of the result is then `checked`.', schema: {type: boolean, default: false}}
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '202':
          description: The file is valid.
          content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserImport'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
        '413':
          description: The file is too large.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
        '422':
          description: 'The file has errors, and nothing was imported.'
          content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserFileErrors'}}}

  /device_users/imports/{id}:
    get:
      operationId: get_device_user_import
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Device users]
      summary: Get the progress of an import
      description: The node that runs an import remembers it until it has run 16 more or restarts.
      parameters:
        - {name: id, in: path, required: true, description: ID of the import., schema: {type: string}}
      responses:
        '200':
          description: The import.
          content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserImport'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    delete:
      operationId: cancel_device_user_import
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Device users]
      summary: Cancel an import
      description: >-
        An import that is canceled in the state `hashing` has changed nothing. In any other state, the request has no
        effect.
      parameters:
        - {name: id, in: path, required: true, description: ID of the import., schema: {type: string}}
      responses:
        '200':
          description: The import.
          content: {application/json: {schema: {$ref: '#/components/schemas/DeviceUserImport'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /overrides:
    get:
      operationId: list_overrides
      x-required-role: viewer
      tags: [Overrides]
      summary: List the settings that were changed at runtime
      description: >-
        Returns one row for each key and node, with the value that would apply without the runtime change. Secrets are
        masked.
      responses:
        '200':
          description: 'The settings, sorted by key and node.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Overrides'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    patch:
      operationId: change_overrides
      x-required-role: admin
      tags: [Overrides]
      summary: Change settings at runtime
      description: >-
        Sets and unsets keys of the broker and of plugins in one step. Every value is stored, even if it is already in effect. Other keys keep following the configuration file.
        If a node rejects the result, nothing is changed. `Warning` headers say where a value does not apply.
        Keys that begin with `listener.` add, change and close MQTT listeners. Each node first checks their ports and certificates.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/OverridesChange'}}}
      responses:
        '200':
          description: The settings are in effect.
          content: {application/json: {schema: {$ref: '#/components/schemas/OverridesChanged'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: unset_override
      x-required-role: admin
      tags: [Overrides]
      summary: Undo a runtime change
      description: >-
        Removes the runtime value of a key, or all runtime values of a plugin, so that the configuration file, the
        environment, the flags or the default apply again. Give either `key` or `plugin`. If a node rejects the
        resulting configuration, the runtime values are restored.
      parameters:
        - {name: key, in: query, description: Name of the key., schema: {type: string, minLength: 1}}
        - {name: plugin, in: query, description: Name of the plugin., schema: {type: string, minLength: 1}}
        - {name: node, in: query, description: Remove only the values that were set for this node. The default is all values., schema: {type: string}}
        - {name: force, in: query, description: Change a plugin even if its server then rejects the broker's login., schema: {type: boolean}}
      responses:
        '200':
          description: The runtime values are removed.
          content: {application/json: {schema: {$ref: '#/components/schemas/OverrideUnset'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /plugins/{name}/loaded:
    put:
      operationId: set_plugin_loaded
      x-required-role: admin
      tags: [Overrides]
      summary: Load or unload a plugin on all nodes
      description: >-
        A node that is already in the requested state counts as a success. A node that is down applies the change when
        it returns, and a new node when it joins. If the change fails on any node, the error names those nodes, and the other nodes keep the change.
        If the plugin's server rejects the login of any node, no node loads the plugin. A server that is unreachable does not prevent loading.
      parameters:
        - {name: name, in: path, required: true, description: Name of the plugin., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PluginLoaded'}}}
      responses:
        '200':
          description: The state is stored for all nodes.
          content: {application/json: {schema: {$ref: '#/components/schemas/PluginLoadedApplied'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409':
          description: The change failed on at least one node.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /connectors:
    get:
      operationId: list_connectors
      x-required-role: viewer
      tags: [Connectors]
      summary: 'List web hooks, bridges and sinks'
      description: >-
        Returns one row per connector and node. Counters start when the connector's plugin starts on that node.
      responses:
        '200':
          description: 'The connectors, sorted by kind, name and node.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Connectors'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /connectors/{kind}/{name}/actions:
    post:
      operationId: act_on_connector
      x-required-role: admin
      x-audit: request
      tags: [Connectors]
      summary: 'Start, stop or change a connector'
      description: >-
        The action applies to all nodes and persists across restarts. The request does not wait for a connection to be
        established. Repeating an action succeeds.
      parameters:
        - {name: kind, in: path, required: true, schema: {$ref: '#/components/schemas/ConnectorKind'}}
        - {name: name, in: path, required: true, description: Name of the connector. The web hook's name is `web_hook`., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ConnectorAction'}}}
      responses:
        '204': {description: The action was applied.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /connectors/{kind}/{name}/dead_letters:
    get:
      operationId: list_dead_letters
      x-required-role: operator
      x-redact: false
      x-audit: coalesce
      tags: [Connectors]
      summary: List dead letters
      description: >-
        Returns the messages, events or rows that the remote system did not accept, from all nodes, oldest first. A page
        may have fewer rows than `limit` if the payloads are large.
      parameters:
        - {$ref: '#/components/parameters/connector_kind'}
        - {$ref: '#/components/parameters/connector_name'}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/cursor'}
      responses:
        '200':
          description: One page of dead letters.
          content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetters'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /connectors/{kind}/{name}/dead_letters/retry:
    post:
      operationId: retry_dead_letters
      x-required-role: operator
      x-audit: request
      x-selectors: [ids, all]
      tags: [Connectors]
      summary: Retry dead letters
      description: >-
        Moves dead letters to the end of the connector's queue. A message that is rejected again becomes a new dead letter.
        The response is 404 if none of the IDs exists, and 409 if the queue has no room for all of them, or the
        request has reached its time limit. A further request continues with the remaining ones. Dead letters with
        `other_destination` stay unless `to_new_destination` is set. The others are then queued, and the response is 409.
      parameters:
        - {$ref: '#/components/parameters/connector_kind'}
        - {$ref: '#/components/parameters/connector_name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterSelection'}}}
      responses:
        '200':
          description: The dead letters are queued.
          content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterCount'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409':
          description: Some dead letters could not be queued, and remain in the list.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /sinks/{name}/dead_letters/repair:
    post:
      operationId: repair_dead_letters
      x-required-role: operator
      x-redact: false
      x-audit: request
      x-selectors: [ids, all]
      tags: [Connectors]
      summary: Repair the dead letters of a sink
      description: >-
        Runs the current version of each dead letter's rule on its message, and queues the rows in this sink. No other action runs.
        A dead letter is removed only after its new rows are persisted. One that cannot be repaired stays, and the response says
        why. Each node works for a few seconds, so repeat the request with `cursor` until the response has no `next`.
        The response is 404 if none of the IDs exists.
      parameters:
        - {name: name, in: path, required: true, description: Name of the sink., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterRepair'}}}
      responses:
        '200':
          description: What happened to the dead letters, or would happen without `dry_run`.
          content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterRepairResult'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409':
          description: The repair has stopped, for example at a queue that is more than half full. The remaining dead letters stay.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /connectors/{kind}/{name}/dead_letters/delete:
    post:
      operationId: delete_dead_letters
      x-required-role: operator
      x-audit: request
      x-selectors: [ids, all]
      tags: [Connectors]
      summary: Delete dead letters
      description: Deletes dead letters permanently. The response is 404 if none of the IDs exists.
      parameters:
        - {$ref: '#/components/parameters/connector_kind'}
        - {$ref: '#/components/parameters/connector_name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterSelection'}}}
      responses:
        '200':
          description: The dead letters were deleted.
          content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterCount'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /bridges:
    get:
      operationId: list_bridges
      x-required-role: viewer
      tags: [Connectors]
      summary: List the settings of bridges
      description: Returns the bridges of all nodes with their settings. `list_connectors` returns their state.
      responses:
        '200':
          description: The bridges, sorted by name.
          content: {application/json: {schema: {$ref: '#/components/schemas/Bridges'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_bridge
      x-required-role: admin
      x-audit: request
      tags: [Connectors]
      summary: Create a bridge
      description: >-
        Creates a bridge for the whole cluster. The request does not wait for a connection to the remote broker. The
        response is 409 if the name is in use.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewBridge'}}}
      responses:
        '201':
          description: The bridge was created.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Bridge'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /bridges/test:
    post:
      operationId: test_bridge
      x-required-role: admin
      x-audit: never
      x-safe: true
      tags: [Connectors]
      summary: Test the settings of a bridge
      description: >-
        Connects to the remote broker from the node that receives the request, and disconnects again. The test publishes
        nothing. Its client ID is that of the bridge followed by `-test`, so that it does not disturb the bridge's session.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/BridgeTest'}}}
      responses:
        '200':
          description: The result of the test.
          content: {application/json: {schema: {$ref: '#/components/schemas/BridgeTestResult'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /bridges/{name}:
    get:
      operationId: get_bridge
      x-required-role: viewer
      tags: [Connectors]
      summary: Get the settings of a bridge
      description: Returns the settings that have been set. The password is masked.
      parameters:
        - {$ref: '#/components/parameters/connector_name'}
      responses:
        '200':
          description: The bridge.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Bridge'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
    put:
      operationId: update_bridge
      x-required-role: admin
      x-audit: request
      tags: [Connectors]
      summary: Replace the settings of a bridge
      description: >-
        Replaces all settings of a bridge whose source is `api`, and reconnects it. Queued messages are preserved. With
        `If-None-Match: *`, it creates the bridge instead.
      parameters:
        - {$ref: '#/components/parameters/connector_name'}
        - {$ref: '#/components/parameters/if_match'}
        - {$ref: '#/components/parameters/if_none_match'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/BridgeUpdate'}}}
      responses:
        '200':
          description: The bridge was changed.
          headers: {ETag: {$ref: '#/components/headers/ETag'}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Bridge'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}
    delete:
      operationId: delete_bridge
      x-required-role: admin
      tags: [Connectors]
      summary: Delete a bridge
      description: >-
        Deletes a bridge whose source is `api` or `plugin` on all nodes. Its queued messages and dead letters remain, with
        the state `removed`, until they are deleted or a bridge of the same name is created. Its session at the remote broker
        remains too, unless the action `end_session` has ended it before.
      parameters:
        - {$ref: '#/components/parameters/connector_name'}
        - {$ref: '#/components/parameters/if_match'}
      responses:
        '204': {description: The bridge was deleted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
        '412': {$ref: '#/components/responses/Stale'}

  /sites:
    get:
      operationId: list_sites
      x-required-role: viewer
      x-redact: false
      tags: [Sites]
      summary: List sites
      description: >-
        Returns the sites that have a retained report on a topic that matches the setting `sites.report_topic`, in the order of their topics.
        Each report is joined with the session of the client that has published it. Any node answers for the whole cluster.
      parameters:
        - {name: state, in: query, description: Only sites in this state., schema: {$ref: '#/components/schemas/SiteState'}}
        - {name: q, in: query, description: 'Text that the name contains, ignoring case.', schema: {type: string, maxLength: 256}}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/cursor'}
      responses:
        '200':
          description: One page of sites.
          content: {application/json: {schema: {$ref: '#/components/schemas/Sites'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    delete:
      operationId: forget_site
      x-required-role: operator
      tags: [Sites]
      summary: Forget a site
      description: >-
        Deletes the site's retained report on all nodes. Its session, its queued commands and its login remain, and its next report lists it again.
      parameters:
        - {name: name, in: query, required: true, description: Name of the site., schema: {type: string, minLength: 1, maxLength: 256}}
      responses:
        '204': {description: The report was deleted.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /locks:
    get:
      operationId: list_locks
      x-required-role: admin
      tags: [Locks]
      summary: List the locks that are held
      responses:
        '200':
          description: 'The locks that have not expired, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Locks'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: take_lock
      x-required-role: admin
      tags: [Locks]
      summary: Take a lock
      description: >-
        Of simultaneous requests for one name, exactly one succeeds, whichever nodes receive them. The others get 409 with
        the code `locked` and the holder in `lock`, and do not wait. A lock is advisory: it prevents no request other than
        taking it. To change several objects as one run, take the lock, read the objects, change them with `If-Match`,
        and release the lock. Renew it meanwhile after each third of `seconds`, and stop if it is lost. `lacewing ctl apply`
        uses the name `apply`. Each node judges expiry by its own clock, so `seconds` must far exceed the difference between
        the nodes' clocks. A cluster has at most 100 locks. A node of an older release responds with 404, and ignores `If-Match`.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewLock'}}}
      responses:
        '201':
          description: The caller holds the lock.
          content: {application/json: {schema: {$ref: '#/components/schemas/Lock'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409':
          description: The lock is held by somebody else, or cannot be taken.
          content: {application/json: {schema: {$ref: '#/components/schemas/LockRefused'}}}

  /locks/{name}:
    put:
      operationId: renew_lock
      x-required-role: admin
      x-audit: never
      tags: [Locks]
      summary: Renew a lock
      description: >-
        The lock then expires `seconds` from now. Success means that nobody else has held the lock since it was taken, even
        if it had expired. Otherwise the response is 409 with the code `lock_lost`. After a 503, repeat the request.
      parameters:
        - {$ref: '#/components/parameters/lock_name'}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/LockRenewal'}}}
      responses:
        '200':
          description: The caller still holds the lock.
          content: {application/json: {schema: {$ref: '#/components/schemas/Lock'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409':
          description: The lock is lost.
          content: {application/json: {schema: {$ref: '#/components/schemas/LockRefused'}}}
    delete:
      operationId: release_lock
      x-required-role: admin
      tags: [Locks]
      summary: Release a lock
      description: To break the lock of a program that has stopped, use the ID from `list_locks`.
      parameters:
        - {$ref: '#/components/parameters/lock_name'}
        - {name: id, in: query, required: true, description: The `id` of the lock., schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The lock was released.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409':
          description: The lock is lost (`lock_lost`). A lock of another holder is unchanged.
          content: {application/json: {schema: {$ref: '#/components/schemas/LockRefused'}}}

  /login:
    post:
      operationId: log_in
      x-required-role: none
      x-login: true
      x-redact: false
      x-audit: login
      x-safe: true
      tags: [Login]
      security: []
      summary: Log in
      description: >-
        Returns a token to send as `Authorization: Bearer` on the dashboard listener. The token is valid until it
        expires, the user logs out, or the password changes.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Credentials'}}}
      responses:
        '200':
          description: The user is logged in.
          content: {application/json: {schema: {$ref: '#/components/schemas/Login'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
    get:
      operationId: get_login
      x-required-role: any
      x-login: true
      x-redact: false
      tags: [Login]
      summary: Get the current login
      description: Returns the admin user that the request's credentials belong to.
      responses:
        '200':
          description: The login. It includes a new token if the current one is past half of its lifetime.
          content: {application/json: {schema: {$ref: '#/components/schemas/Login'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
    delete:
      operationId: log_out
      x-required-role: any
      x-login: true
      x-audit: coalesce
      tags: [Login]
      summary: Log out
      description: >-
        Ends the login that the request's token belongs to, including its earlier and renewed tokens, on all nodes. Status 503
        means that the logout is not persisted yet. With Basic authentication, the operation has no effect.
      responses:
        '204': {description: The login has ended.}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /login/methods:
    get:
      operationId: list_login_methods
      x-required-role: none
      x-login: true
      tags: [Login]
      security: []
      summary: List the ways to log in
      description: Tells a login page whether to offer single sign-on. The provider is not contacted.
      responses:
        '200':
          description: The ways to log in.
          content: {application/json: {schema: {$ref: '#/components/schemas/LoginMethods'}}}
        '404': {$ref: '#/components/responses/NotFound'}

  /login/oidc:
    post:
      operationId: start_oidc_login
      x-required-role: none
      x-login: true
      x-redact: false
      x-audit: never
      x-safe: true
      tags: [Login]
      security: []
      summary: Start a login with OpenID Connect
      description: >-
        Starts the authorization code flow with PKCE. The browser stores `flow` and navigates to `url`. The provider
        then redirects it to `dashboard.oidc.redirect_url`. The login must be finished within ten minutes, on any node.
      responses:
        '200':
          description: Where to send the browser.
          content: {application/json: {schema: {$ref: '#/components/schemas/OidcStart'}}}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '503':
          description: The provider is unreachable or misconfigured.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /login/oidc/finish:
    post:
      operationId: finish_oidc_login
      x-required-role: none
      x-login: true
      x-redact: false
      x-audit: login
      x-safe: true
      tags: [Login]
      security: []
      summary: Finish a login with OpenID Connect
      description: >-
        Exchanges the provider's authorization code for a login token. The user's groups determine the role. A user who
        is in no mapped group gets 403.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/OidcFinish'}}}
      responses:
        '200':
          description: The user is logged in.
          content: {application/json: {schema: {$ref: '#/components/schemas/Login'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '503':
          description: The provider is unreachable or misconfigured.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /admins:
    get:
      operationId: list_admins
      x-required-role: viewer
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: List the admin users with their roles
      description: Users who log in with OpenID Connect are not stored, and so are not listed.
      responses:
        '200':
          description: 'The users, sorted by name.'
          content: {application/json: {schema: {$ref: '#/components/schemas/AdminUsers'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_admin
      x-required-role: admin
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: Create an admin user with a role
      description: Fails with 409 if the user exists, or if the role is restricted and a node is too old to enforce it.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewAdminUser'}}}
      responses:
        '204': {description: The user was created.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /admins/{username}:
    delete:
      operationId: delete_admin
      x-required-role: admin
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: Delete an admin user
      description: The user's logins end at once. Fails with 409 for the user `admin`, and for the last user with the role `admin`.
      parameters:
        - {name: username, in: path, required: true, description: Name of the admin user., schema: {type: string}}
      responses:
        '204': {description: The user was deleted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /admins/{username}/role:
    put:
      operationId: set_admin_role
      x-required-role: admin
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: Change the role of an admin user
      description: >-
        The role applies at once, also to the user's existing logins. Fails with 409 if the user is the last admin, or
        if a node is too old to enforce roles.
      parameters:
        - {name: username, in: path, required: true, description: Name of the admin user., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/RoleChange'}}}
      responses:
        '204': {description: The role was changed.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /api_keys:
    get:
      operationId: list_api_keys
      x-required-role: viewer
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: List the API keys with their roles
      description: Secrets are not included.
      responses:
        '200':
          description: 'The keys, sorted by ID.'
          content: {application/json: {schema: {$ref: '#/components/schemas/ApiKeys'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    post:
      operationId: create_api_key
      x-required-role: admin
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: Create an API key with its roles
      description: Fails with 409 if the key exists, or if a node is too old to enforce its roles or topics.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewApiKey'}}}
      responses:
        '200':
          description: The key was created.
          content: {application/json: {schema: {$ref: '#/components/schemas/ApiKeySecret'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /api_keys/{id}:
    patch:
      operationId: update_api_key
      x-required-role: admin
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: Change an API key
      description: An absent field keeps its value. Fails with 409 if a node is too old to enforce the new roles or topics.
      parameters:
        - {name: id, in: path, required: true, description: ID of the API key., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ApiKeyChange'}}}
      responses:
        '204': {description: The key was changed.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: delete_api_key
      x-required-role: admin
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: Delete an API key
      parameters:
        - {name: id, in: path, required: true, description: ID of the API key., schema: {type: string}}
      responses:
        '204': {description: The key was deleted.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /api_keys/{id}/role:
    put:
      operationId: set_api_key_role
      x-required-role: admin
      tags: [Accounts]
      security: [{adminUser: []}, {login: []}]
      summary: Change the role of an API key
      description: >-
        The role replaces all roles of the key, and applies at once. The key keeps its topics, so a role that cannot have topics
        gets 400. Fails with 409 if a node is too old to enforce roles.
      parameters:
        - {name: id, in: path, required: true, description: ID of the API key., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/RoleChange'}}}
      responses:
        '204': {description: The role was changed.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /audit:
    get:
      operationId: list_audit
      x-required-role: admin
      tags: [Audit]
      summary: Read the audit log
      description: >-
        Returns the entries that match all filters, newest first. The log is the same on every node, except that a node
        also returns its own entries that are not replicated yet.
      parameters:
        - {$ref: '#/components/parameters/audit_actor'}
        - {$ref: '#/components/parameters/audit_action'}
        - {$ref: '#/components/parameters/audit_target'}
        - {$ref: '#/components/parameters/audit_result'}
        - {$ref: '#/components/parameters/audit_node'}
        - {$ref: '#/components/parameters/audit_since'}
        - {$ref: '#/components/parameters/audit_until'}
        - {$ref: '#/components/parameters/audit_after'}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/cursor'}
      responses:
        '200':
          description: One page of entries.
          content: {application/json: {schema: {$ref: '#/components/schemas/AuditEntries'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /audit/export:
    get:
      operationId: export_audit
      x-required-role: admin
      tags: [Audit]
      summary: Export the audit log as JSON Lines
      description: 'Returns all entries that match the filters, oldest first.'
      parameters:
        - {$ref: '#/components/parameters/audit_actor'}
        - {$ref: '#/components/parameters/audit_action'}
        - {$ref: '#/components/parameters/audit_target'}
        - {$ref: '#/components/parameters/audit_result'}
        - {$ref: '#/components/parameters/audit_node'}
        - {$ref: '#/components/parameters/audit_since'}
        - {$ref: '#/components/parameters/audit_until'}
        - {$ref: '#/components/parameters/audit_after'}
      responses:
        '200':
          description: 'The entries, one per line. The schema describes the sequence of lines as an array.'
          content: {application/x-ndjson: {schema: {type: array, items: {$ref: '#/components/schemas/AuditEntry'}}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

components:
  securitySchemes:
    application: {type: http, scheme: basic, description: "An API key's ID and secret, on the API listener."}
    adminUser: {type: http, scheme: basic, description: "An admin user's name and password, on the dashboard listener."}
    login: {type: http, scheme: bearer, description: 'A login token, on the dashboard listener.'}

  parameters:
    node: {name: node, in: query, description: Query only this node. The default is all nodes., schema: {type: string}}
    of_node: {name: node, in: path, required: true, description: Name of the node., schema: {type: string}}
    of_listener: {name: name, in: path, required: true, description: "The listener's name as listed, or its type and port, such as `mqtt:tcp 1883`.", schema: {type: string}}
    connector_kind: {name: kind, in: path, required: true, schema: {$ref: '#/components/schemas/ConnectorKind'}}
    connector_name: {name: name, in: path, required: true, description: Name of the connector. The web hook's name is `web_hook`., schema: {type: string}}
    device_user_kind: {name: kind, in: query, schema: {$ref: '#/components/schemas/DeviceUserKind'}}
    acl_username: {name: username, in: query, required: true, description: The username., schema: {type: string, minLength: 1}}
    delayed_filter: {name: filter, in: query, description: 'A filter for the topic on which a message will be published, without `$delayed/SECONDS/`. `#` does not match topics that begin with `$`.', schema: {type: string, minLength: 1, maxLength: 65535}}
    delayed_publisher: {name: client_id, in: query, description: Client ID of the publisher., schema: {type: string, minLength: 1, maxLength: 65535}}
    client_id: {name: client_id, in: path, required: true, schema: {type: string}}
    top: {name: limit, in: query, description: Maximum number of rows., schema: {type: integer, minimum: 1, maximum: 1000, default: 20}}
    limit: {name: limit, in: query, description: Maximum number of rows in the page., schema: {type: integer, minimum: 1, maximum: 1000, default: 50}}
    audit_actor: {name: actor, in: query, description: Name of the user or ID of the API key., schema: {type: string, maxLength: 1024}}
    audit_action: {name: action, in: query, description: 'An operation ID such as `update_config`, or `login`.', schema: {type: string, maxLength: 1024}}
    audit_target: {name: target, in: query, description: Text that the target contains., schema: {type: string, maxLength: 1024}}
    audit_result: {name: result, in: query, description: The result., schema: {$ref: '#/components/schemas/AuditResult'}}
    audit_node: {name: node, in: query, description: The node that received the request., schema: {type: string, maxLength: 1024}}
    audit_since: {name: since, in: query, description: Only entries at or after this time., schema: {type: string, format: date-time}}
    audit_until: {name: until, in: query, description: Only entries before this time., schema: {type: string, format: date-time}}
    audit_after: {name: after, in: query, description: Only replicated entries whose `seq` is greater. Use it to collect new entries periodically., schema: {type: integer, format: int64, minimum: 0}}
    tenant_name: {name: tenant, in: path, required: true, description: Name of the tenant., schema: {type: string}, example: acme}
    stream_name: {name: name, in: path, required: true, description: Name of the stream., schema: {type: string}, example: plant}
    stream_filter: {name: filter, in: query, description: 'A topic filter, such as `sensors/+/temp`. The default is the whole stream. A level that is one space is refused, because that is what an unescaped `+` becomes.', schema: {type: string, minLength: 1, maxLength: 4096}}
    stream_since: {name: since, in: query, description: Only messages that were accepted at or after this time., schema: {type: string, format: date-time}}
    stream_until: {name: until, in: query, description: Only messages that were accepted before this time., schema: {type: string, format: date-time}}
    decode: {name: decode, in: query, description: Adds the field `decoded` to each message whose payload has a known binary format., schema: {type: boolean, default: false}}
    stream_offset: {name: offset, in: query, description: Only messages with at least this offset., schema: {type: integer, format: int64, minimum: 0}}
    if_match:
      name: If-Match
      in: header
      description: >-
        An ETag of the object, a comma-separated list of them, or `*` for any. The response is 412 if the object has
        another ETag or does not exist, except that deleting a missing object gives 404.
      schema: {type: string}
    if_none_match: {name: If-None-Match, in: header, description: 'With `*`, the response is 412 if the object exists. The cluster''s access rules and the list for all clients always exist.', schema: {type: string}}
    lock_name: {name: name, in: path, required: true, description: Name of the lock., schema: {type: string}, example: apply}
    cursor: {name: cursor, in: query, description: The `next` value of the previous page., schema: {type: string, maxLength: 262144}}
    q:
      name: q
      in: query
      description: >-
        A prefix of the client ID, username or address, ignoring case. `*` matches any text. Start with `id:`, `user:`
        or `address:` to search only that field. `user=NAME` matches exactly that username.
      schema: {type: string, maxLength: 65535}
    state:
      name: state
      in: query
      schema: {$ref: '#/components/schemas/ClientState'}

  headers:
    ETag:
      description: >-
        The version of the object's definition, which is the same on all nodes. It changes with the definition, including
        its secrets, but not with counters or state.
      schema: {type: string}

  responses:
    Forbidden:
      description: The caller's role does not allow the operation.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Unauthorized:
      description: Credentials are missing or wrong. The message and the header `X-Accepted-Credentials` name the kind that is required.
      content:
        application/json: {schema: {$ref: '#/components/schemas/Failure'}}
        text/plain: {schema: {type: string}}
    TooMany:
      description: Too many failed logins from this address. `Retry-After` says when to try again.
      content:
        application/json: {schema: {$ref: '#/components/schemas/Failure'}}
        text/plain: {schema: {type: string}}
    WrongMethod:
      description: The path does not have the request's method.
      headers: {Allow: {description: The methods of the path., schema: {type: string}}}
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Stale:
      description: 'The condition in `If-Match` or `If-None-Match` is not met (`precondition_failed`), and nothing has changed.'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    NotFound:
      description: The resource does not exist.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Internal:
      description: The node has failed to carry out the request. Its log has the cause.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    NotNow:
      description: 'The node is stopping, the cluster has no leader, or a node that the request needs does not respond.'
      content:
        application/json: {schema: {$ref: '#/components/schemas/Failure'}}
        text/plain: {schema: {type: string}}
    Wrong:
      description: The request is invalid.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Refused:
      description: 'The request was rejected, and nothing has changed.'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  schemas:
    Failure:
      type: object
      required: [code, message]
      properties:
        code: {$ref: '#/components/schemas/ErrorCode'}
        message: {type: string}

    ErrorCode:
      type: string
      description: |
        Why a request failed. Later releases may add codes, so treat an unknown one by its status.

        | Code | Status | Meaning |
        |---|---|---|
        | `invalid_request` | 400 | A value is missing or invalid. |
        | `unknown_name` | 400 | The name of a field or parameter is misspelled or not allowed. |
        | `invalid_statement` | 400 | The SQL statement does not compile. |
        | `unauthorized` | 401 | The credentials are missing or wrong. |
        | `default_password` | 401 | A login with the default password is accepted only from the node's own machine. |
        | `forbidden` | 403 | The caller's roles do not allow the operation, or its topics do not cover the request. |
        | `not_found` | 404 | The object does not exist. |
        | `unknown_operation` | 404 | This listener has no operation with that path. |
        | `method_not_allowed` | 405 | The path has only other methods. |
        | `already_exists` | 409 | The name is in use. |
        | `in_use` | 409 | Another object depends on this one. |
        | `overlap` | 409 | A filter overlaps another stream's filter. |
        | `read_only` | 409 | A configuration file or a plugin defines the object, or it is built in. |
        | `stale_version` | 409 | `base_version` or an entry of `base_etags` is not the latest version. |
        | `count_mismatch` | 409 | A bulk action found another number of clients than `expected`. |
        | `already_running` | 409 | Another import, backfill or backup is running. |
        | `locked` | 409 | Somebody else holds the lock. |
        | `lock_lost` | 409 | The lock was released, or somebody else took it after it had expired. |
        | `limit_reached` | 409 | A limit or quota would be exceeded. |
        | `upgrade_required` | 409 | A node runs a release that lacks the feature. |
        | `login_rejected` | 409 | A plugin's server rejects the broker's login, or answers changed settings with an error. `force` overrides this. |
        | `no_subscribers` | 409 | No subscription matches the topic of a request. |
        | `rejected` | 409 | The request was rejected for another reason. |
        | `precondition_failed` | 412 | `If-Match` or `If-None-Match` is not met. |
        | `too_large` | 413 | The file is too large. |
        | `invalid_file` | 422 | The file has errors. |
        | `no_reply` | 424 | A request got no reply in time. The device may have run the command. |
        | `too_many_requests` | 429 | This address has had too many failed logins. |
        | `internal` | 500 | The node has failed. |
        | `no_quorum` | 503 | The metadata cannot be changed at present. A change may still take effect. |
        | `overloaded` | 503 | The node has too many requests, and has not carried this one out. It is safe to repeat. |
        | `stopping` | 503 | This node is shutting down, and has not carried the request out. It is safe to repeat. |
        | `unavailable` | 503 | A node or service that the request needs does not respond. |
      enum: [invalid_request, unknown_name, invalid_statement, unauthorized, forbidden, not_found, unknown_operation,
        method_not_allowed, already_exists, in_use, overlap, read_only, stale_version, count_mismatch, already_running, locked,
        lock_lost, limit_reached, upgrade_required, rejected, precondition_failed, too_large, invalid_file, too_many_requests,
        internal, no_quorum, stopping, unavailable, overloaded, login_rejected, default_password, no_subscribers, no_reply]
      x-enum-varnames: [CodeInvalidRequest, CodeUnknownName, CodeInvalidStatement, CodeUnauthorized, CodeForbidden, CodeNotFound,
        CodeUnknownOperation, CodeMethodNotAllowed, CodeAlreadyExists, CodeInUse, CodeOverlap, CodeReadOnly, CodeStaleVersion,
        CodeCountMismatch, CodeAlreadyRunning, CodeLocked, CodeLockLost, CodeLimitReached, CodeUpgradeRequired, CodeRejected,
        CodePreconditionFailed, CodeTooLarge, CodeInvalidFile, CodeTooManyRequests, CodeInternal, CodeNoQuorum, CodeStopping,
        CodeUnavailable, CodeOverloaded, CodeLoginRejected, CodeDefaultPassword, CodeNoSubscribers, CodeNoReply]

    Troubles:
      type: object
      required: [items, clients, messages_in, messages_out, subscriptions]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Trouble'}}
        clients: {type: integer, format: int64, description: Number of connected clients.}
        messages_in: {type: number, format: double, description: Messages published by clients per second.}
        messages_out: {type: number, format: double, description: Messages sent to clients per second.}
        subscriptions: {type: integer, format: int64}

    PastTroubles:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Trouble'}}

    Checklist:
      type: object
      required: [ready, items]
      properties:
        ready: {type: boolean, description: Whether every item has passed or was skipped.}
        items: {type: array, items: {$ref: '#/components/schemas/ChecklistItem'}}

    ChecklistItem:
      type: object
      required: [id, group, title, status, findings]
      properties:
        id: {type: string, description: 'Identifies the item, such as `anonymous`. Later releases may add items.'}
        group: {type: string, description: '`security`, `resources`, `cluster` or `operations`.'}
        title: {type: string, description: 'What must be true, in English.'}
        status: {$ref: '#/components/schemas/ChecklistStatus'}
        findings: {type: array, description: Why the item has not passed., items: {$ref: '#/components/schemas/ChecklistFinding'}}

    ChecklistStatus:
      type: string
      description: An item has failed if any finding has. Otherwise it is unknown if a node could not decide it.
      enum: [passed, failed, unknown, skipped]
      x-enum-varnames: [ChecklistPassed, ChecklistFailed, ChecklistUnknown, ChecklistSkipped]

    ChecklistFinding:
      type: object
      required: [status, nodes, message, fix]
      properties:
        status: {$ref: '#/components/schemas/ChecklistStatus'}
        nodes: {type: array, description: The affected nodes. Empty for a finding about the whole cluster., items: {type: string}}
        message: {type: string, description: 'What was found, in English.'}
        fix: {type: string, description: The command or the change that fixes it.}

    Trouble:
      type: object
      required: [kind, severity, message, since, figures]
      properties:
        kind:
          type: string
          enum: [node_away, no_majority, disk_fault, disk_slow, disk_full, alarm, queue_full, slow_consumer, busy_topic, reconnects, refused_logins, refused_topics, certificate_ends, plugin_unhealthy, memory_high, default_password]
        severity: {type: string, enum: [critical, warning, notice]}
        message: {type: string, description: A description of the alert in English.}
        since: {type: string, format: date-time, description: When the reporting node first detected the problem.}
        until: {type: string, format: date-time, description: When the node noticed that the problem had ended. Only past alerts have it.}
        node: {type: string, description: The affected node. Absent if the alert is not specific to one node.}
        client_id: {type: string, description: The affected client.}
        username: {type: string, description: The affected user.}
        topic: {type: string, description: The affected topic or filter.}
        name: {type: string, description: 'Any other subject of the alert, such as an alarm ID, a plugin or a listener.'}
        figures:
          type: object
          description: 'The numbers in the message, by name.'
          additionalProperties: {type: number, format: double}

    ClientFigure:
      type: string
      enum: [queue, age, dropped, ack_time, in, out, reconnects]
      default: queue

    ClientOrder:
      type: string
      enum: [client_id, queue, age, dropped, ack_time, in, out, reconnects]
      default: client_id

    ClientState:
      type: string
      enum: [all, online, offline]
      default: all

    Client:
      type: object
      required: [client_id, node, connected, subscriptions, queue, inflight, dropped, in, out, reconnects]
      properties:
        client_id: {type: string}
        username: {type: string, description: Absent if the client has no username.}
        node: {type: string}
        connected: {type: boolean}
        address: {type: string, description: IP address and port. Absent while the client is offline., example: '192.0.2.7:51234'}
        protocol: {type: string, description: Protocol and version. Absent while the client is offline., example: MQTT 5.0}
        since: {type: string, format: date-time, description: When the client connected or went offline.}
        subscriptions: {type: integer}
        queue: {type: integer, description: Number of queued messages.}
        queue_bytes: {type: integer, format: int64, description: Size of the queued messages in bytes. Absent if the queue is empty.}
        queue_on_disk: {type: integer, description: Number of queued messages that are on disk only. Absent if there are none.}
        max_queue: {type: integer, description: Maximum queue length. Absent if there is no limit.}
        queue_rate: {type: number, format: double, description: Growth of the queue in messages per second. Negative if the queue is shrinking.}
        queue_empty_in: {type: number, format: double, description: 'Seconds until the queue is empty, at its current rate. Absent unless it is shrinking.'}
        age: {type: number, format: double, description: 'Age of the oldest queued message, in seconds.'}
        inflight: {type: integer, description: Messages sent but not yet acknowledged.}
        dropped: {type: integer, format: int64, description: 'Messages for this client that a full queue has dropped, that have expired, that were too large for it, or that the access rules have taken from its queue, since its session began.'}
        withheld: {type: integer, format: int64, description: 'Messages that an access rule has hidden from this client''s subscriptions since its session began or last moved. Absent if there are none.'}
        last_withheld: {type: string, description: The topic of the last withheld message. A long topic is shortened.}
        kept: {$ref: '#/components/schemas/KeptBacklog'}
        ack_time: {type: number, format: double, description: 'Recent time to acknowledge a message, or the age of the oldest unacknowledged message if that is greater, in milliseconds. Absent if there is no measurement.'}
        in: {type: number, format: double, description: Messages published per second.}
        out: {type: number, format: double, description: Messages received per second.}
        reconnects: {type: integer, description: Number of reconnects in the last ten minutes.}

    Clients:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Client'}}
        total: {type: integer, description: Total number of rows on all pages.}
        next: {type: string, description: Cursor for the next page. Absent on the last page.}

    ClientDetail:
      allOf:
        - {$ref: '#/components/schemas/Client'}
        - type: object
          required: [clean_start, persistent, session_since, delivered, max_inflight, awaiting_release]
          properties:
            listener: {type: string, example: 'mqtt:tcp:0.0.0.0:1883'}
            zone: {type: string}
            keepalive: {type: integer, description: 'Keep-alive interval in seconds, or 0 if it is disabled.'}
            clean_start: {type: boolean}
            persistent: {type: boolean, description: Whether the session is persistent.}
            expiry: {type: integer, format: int64, description: Session expiry interval in seconds. Absent if the session never expires.}
            session_since: {type: string, format: date-time}
            superuser: {type: boolean}
            mountpoint: {type: string}
            will_topic: {type: string, description: Topic of the will message. Absent if there is none.}
            certificate: {type: string, description: Subject of the client certificate.}
            delivered: {type: integer, format: int64}
            max_inflight: {type: integer}
            awaiting_release: {type: integer, description: QoS 2 messages from the client that are awaiting PUBREL.}
            bytes_in: {type: integer, format: int64}
            bytes_out: {type: integer, format: int64}

    ClientAction:
      type: object
      required: [action, expected]
      properties:
        action:
          type: string
          enum: [kick, ban, end_session]
          description: '`ban` also disconnects the clients. `end_session` also discards their queued messages.'
        client_ids: {type: array, maxItems: 1000, items: {type: string}, description: 'The clients to act on. If this field is present, `q` and `state` are ignored.'}
        q: {type: string, maxLength: 65535, description: 'Search text, as in `search_clients`.'}
        state: {$ref: '#/components/schemas/ClientState'}
        node: {type: string}
        expected: {type: integer, minimum: 0, description: The number of clients that the search is expected to find.}
        seconds: {type: integer, format: int64, minimum: 1, maximum: 315360000, default: 600, description: 'Duration of a ban, in seconds.'}
        reason: {type: string, maxLength: 1024, description: 'The reason, which is stored with a ban.'}

    ClientActionDone:
      type: object
      required: [done, failed]
      properties:
        done: {type: integer}
        failed: {type: integer, description: Number of clients that could not be reached or no longer exist.}
        left: {type: integer, description: Number of clients skipped because the request ran out of time. Repeat the request for them.}

    ClientActionRefused:
      type: object
      required: [code, message, found]
      properties:
        code: {$ref: '#/components/schemas/ErrorCode'}
        message: {type: string}
        found: {type: integer}

    StoredMessage:
      type: object
      required: [topic, payload, size, qos, retain, at]
      properties:
        topic: {type: string}
        payload: {type: string, format: byte, description: 'The payload in Base64, truncated to at most 64 KiB.'}
        size: {type: integer, description: 'Size of the complete payload, in bytes.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        from: {type: string, description: Client ID of the publisher.}
        at: {type: string, format: date-time}
        decoded: {$ref: '#/components/schemas/DecodedPayload'}

    DecodedPayload:
      type: object
      description: >-
        A binary payload as JSON. Sparkplug is recognized by the topic, and Protobuf by the topic's validation. Any other
        payload counts as CBOR if it is exactly one map or array, and as MessagePack if it is exactly one map. The JSON is
        given as text, because many parsers round large integers.
      required: [format]
      properties:
        format: {type: string, description: '`sparkplug`, `protobuf`, `cbor` or `msgpack`.'}
        json: {type: string, description: 'The result of `spb_metrics`, `schema_decode`, `cbor_decode` or `msgpack_decode`.', x-go-type-skip-optional-pointer: true}
        values: {type: string, description: 'For Sparkplug, a JSON object with the value of each metric under its name.', x-go-type-skip-optional-pointer: true}
        samples: {type: array, items: {$ref: '#/components/schemas/DecodedSamples'}, description: 'For Sparkplug, all samples in the order of the payload.', x-go-type-skip-optional-pointer: true}
        warning: {type: string, description: Why some values are unknown or doubtful., x-go-type-skip-optional-pointer: true}
        error: {type: string, description: Why the payload could not be decoded., x-go-type-skip-optional-pointer: true}
      example: {format: cbor, json: '{"t":21.5}'}

    DecodedSamples:
      type: object
      description: Samples of different Sparkplug metrics that have the same time.
      required: [at, values]
      properties:
        at: {type: string, format: date-time, description: 'The timestamp of the samples. If it is missing, before the year 2000 or after the arrival of the message, it is the time of arrival.'}
        values: {type: string, description: A JSON object with the value of each sample under its name.}

    WatchedMessages:
      type: object
      required: [items, missed, next]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/StoredMessage'}, description: Payloads are truncated to 8 KiB.}
        missed: {type: integer, format: int64, description: Number of matching messages since the cursor that are not in `items`.}
        interrupted: {type: boolean, description: 'Whether a node has stopped watching since the cursor, so that an unknown number of messages is missing.', x-go-type-skip-optional-pointer: true}
        next: {type: string, description: Cursor for the next request.}

    DelayedMessage:
      type: object
      required: [topic, size, qos, retain, at, due, node]
      properties:
        topic: {type: string, description: The topic on which the message will be published.}
        payload: {type: string, format: byte, description: 'The payload in Base64, truncated to at most 64 KiB, and to less in a long list. Only `list_delayed_payloads` returns it.'}
        size: {type: integer, description: 'Size of the complete payload, in bytes.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        from: {type: string, description: Client ID of the publisher.}
        at: {type: string, format: date-time, description: When the message was accepted.}
        due: {type: string, format: date-time, description: When the message will be published.}
        node: {type: string, description: Name of the node that holds the message.}

    DelayedMessages:
      type: object
      required: [items, total, missing]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/DelayedMessage'}}
        total: {type: integer, description: Number of matching messages on the nodes that responded.}
        missing: {type: array, items: {type: string}, description: 'Names of the nodes that are down, or whose release cannot list delayed messages.'}
      example:
        items: [{topic: valves/7/close, size: 2, qos: 1, retain: false, from: scheduler, at: '2026-12-26T08:00:00Z', due: '2026-12-26T09:00:00Z', node: lacewing@10.0.0.1}]
        total: 1
        missing: []

    DelayedDeleted:
      type: object
      required: [deleted]
      properties:
        deleted: {type: integer, description: Number of deleted messages.}
      example: {deleted: 250}

    Usage:
      type: object
      required: [items, missing]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/NodeUsage'}, description: Sorted by node name.}
        missing: {type: array, items: {type: string}, description: 'Names of the nodes that are down, or whose release cannot report its usage.'}
      example:
        items:
          - node: lacewing@10.0.0.1
            at: '2026-12-26T08:00:00Z'
            disk:
              capacity: 7086696038
              used: 5368709120
              groups: [{kind: tenant, name: acme, bytes: 4294967296, holders: 120}, {kind: stream, name: plant, bytes: 1073741824, holders: 1}]
              holders:
                - {kind: client, name: archiver, group_kind: tenant, group: acme, bytes: 4290000000, messages: 9000000, limited: true}
                - {kind: stream, name: plant, group_kind: stream, group: plant, bytes: 1073741824, messages: 5000000, limited: false}
            memory:
              capacity: 0
              used: 2097152
              groups: [{kind: tenant, name: acme, bytes: 2097152, holders: 120}]
              holders: [{kind: delayed, name: scheduler, group_kind: tenant, group: acme, bytes: 1048576, messages: 4000, limited: false}]
        missing: [lacewing@10.0.0.2]

    NodeUsage:
      type: object
      required: [node, at, disk, memory]
      properties:
        node: {type: string}
        at: {type: string, format: date-time, description: When the usage was measured.}
        disk: {$ref: '#/components/schemas/ResourceUsage'}
        memory: {$ref: '#/components/schemas/ResourceUsage'}

    ResourceUsage:
      type: object
      description: All sizes are in bytes and include overhead. A message that several holders share is divided among them.
      required: [capacity, used, groups, holders]
      properties:
        capacity: {type: integer, format: int64, description: 'What all holders share. It is 0 for memory, and for a store without a limit.'}
        used: {type: integer, format: int64, description: What all holders have together.}
        groups: {type: array, items: {$ref: '#/components/schemas/HolderGroup'}, description: Largest first.}
        holders: {type: array, items: {$ref: '#/components/schemas/Holder'}, description: Largest first.}

    HolderGroupKind:
      type: string
      description: '`clients` is the group of all clients that have neither a tenant nor a mountpoint. Each stream, connector and queue for another node is its own group.'
      enum: [clients, tenant, mountpoint, stream, connector, node]
      x-enum-varnames: [GroupOfClients, GroupOfTenant, GroupOfMountpoint, GroupOfStream, GroupOfConnector, GroupOfNode]

    HolderGroup:
      type: object
      required: [kind, name, bytes, holders]
      properties:
        kind: {$ref: '#/components/schemas/HolderGroupKind'}
        name: {type: string, description: Empty for the kind `clients`.}
        bytes: {type: integer, format: int64}
        holders: {type: integer, description: Number of holders in the group.}

    Holder:
      type: object
      required: [kind, name, group_kind, group, bytes, messages, limited]
      properties:
        kind:
          type: string
          description: '`retained` and `delayed` are the messages of one publisher. `node` is the queue for another node.'
          enum: [client, retained, delayed, stream, connector, node]
          x-enum-varnames: [HolderClient, HolderRetained, HolderDelayed, HolderStream, HolderConnector, HolderNode]
        name: {type: string, description: 'A client ID, or the name of a stream, connector or node. A node that is no longer a member has its ID instead.'}
        group_kind: {$ref: '#/components/schemas/HolderGroupKind'}
        group: {type: string, description: Name of the holder's group.}
        bytes: {type: integer, format: int64}
        messages: {type: integer, format: int64}
        limited: {type: boolean, description: 'Whether the holder has reached its fair share, so that it drops or rejects messages.'}

    Queue:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/StoredMessage'}}
        total: {type: integer}

    Packet:
      type: object
      required: [node, number, at, sent, type]
      properties:
        node: {type: string}
        number: {type: integer, format: int64, description: 'Sequence number of the packet on its node, starting at 1.'}
        at: {type: string, format: date-time}
        sent: {type: boolean, description: Whether the broker sent the packet to the client.}
        type: {type: string, example: PUBLISH}
        packet_id: {type: integer}
        topic: {type: string, description: 'The topic, or the space-separated filters, truncated to 1024 bytes.'}
        qos: {type: integer}
        size: {type: integer, description: Payload size in bytes.}
        code: {type: integer, description: Reason code. Absent for success.}

    Packets:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Packet'}}
        total: {type: integer, format: int64, description: 'Number of packets captured, including those that have since been discarded.'}

    Subscription:
      type: object
      required: [client_id, node, filter, qos, connected]
      properties:
        client_id: {type: string}
        node: {type: string}
        filter: {type: string, description: 'The filter as the client sent it, including any shared subscription prefix.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        connected: {type: boolean}
        no_local: {type: boolean}
        suspended: {type: boolean, description: 'The access rules deny the subscription, so it delivers nothing until they allow it again.'}
        denied: {type: boolean, description: 'The client is offline, and its last login may no longer make this subscription. It still queues messages, and is suspended when the client returns, unless the rules or the login change.'}

    KeptBacklog:
      type: object
      description: The undelivered messages that the access rules deny. They arrive if the rules allow them again in time.
      required: [messages, on_disk]
      properties:
        messages: {type: integer, description: Denied messages in memory.}
        withheld: {type: integer, description: 'How many of `messages` a deny rule withholds even if their subscription is allowed again. Absent if there are none.', x-go-type-skip-optional-pointer: true}
        on_disk: {type: integer, description: 'Further queued messages on disk, which are judged when they are loaded.'}
        drop_at: {type: string, format: date-time, description: 'When they are dropped at the earliest. Absent while they block no allowed message.'}

    Subscriptions:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Subscription'}}
        total: {type: integer}
        next: {type: string}

    EventKind:
      type: string
      enum: [connected, disconnected, taken_over, kicked, refused_login, refused_publish, refused_subscribe, subscription_resumed, dropped, slow, session_ended]

    Event:
      type: object
      required: [at, node, kind, client_id, count]
      properties:
        at: {type: string, format: date-time, description: Time of the last occurrence.}
        first: {type: string, format: date-time, description: 'Time of the first occurrence, if there were several.'}
        node: {type: string}
        kind: {$ref: '#/components/schemas/EventKind'}
        client_id: {type: string, description: Empty in the event of a connector.}
        connector: {type: string, description: 'The receiver that is slow or has dropped messages, if it is no client: `bridge/NAME`, `sink/NAME`, `stream/NAME`, `rule/NAME`, `web_hook` or `node/NAME`.'}
        username: {type: string}
        address: {type: string}
        by: {type: string, enum: [client, broker, network, operator], description: Who ended the connection.}
        reason: {type: string, description: A description of the reason., example: keep-alive time is over}
        reason_code: {type: integer, description: The MQTT 5 reason code.}
        topic: {type: string, description: 'The topic or filter that was rejected, dropped or delivered slowly.'}
        duration: {type: number, format: double, description: 'For `slow`: the longest time from the arrival of a message to its acknowledgment, in milliseconds.'}
        count: {type: integer, minimum: 1}

    Events:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Event'}}
        since: {type: string, format: date-time, description: The time from which every node's event log is complete.}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}

    BusyTopic:
      type: object
      required: [topic, messages, bytes]
      properties:
        topic: {type: string}
        messages: {type: number, format: double, description: Rate per second.}
        bytes: {type: number, format: double, description: Rate per second.}
        publisher: {type: string, description: Client ID of the top publisher.}
        share: {type: number, format: double, description: "The top publisher's share of the messages, from 0 to 1."}

    BusyTopics:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/BusyTopic'}}

    Group:
      type: object
      required: [group, filter, members, online, queue]
      properties:
        group: {type: string, description: 'Name of the group, or `$queue` for an unnamed group.'}
        filter: {type: string}
        members: {type: integer}
        online: {type: integer}
        queue: {type: integer, description: "Messages queued for the group's members, from any of their subscriptions."}
        queue_rate: {type: number, format: double}
        age: {type: number, format: double}
        out: {type: number, format: double, description: Messages sent to the group's members per second.}

    Groups:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Group'}}
        total: {type: integer}

    TopicLevel:
      type: object
      required: [level, topic, deeper, retained]
      properties:
        level: {type: string, description: The name of this level.}
        topic: {type: string, description: The full topic up to and including this level.}
        deeper: {type: boolean, description: Whether the level has children.}
        retained: {type: boolean, description: Whether the topic has a retained message.}
        retained_below: {type: integer, description: Number of retained messages at and below this level.}
        subscribers: {type: integer, description: Number of subscriptions to exactly this filter.}
        messages: {type: number, format: double, description: Estimated rate per second at and below this level.}
        bytes: {type: number, format: double}

    TopicLevels:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/TopicLevel'}}
        next: {type: string}

    Series:
      type: object
      required: [node, figure, values]
      properties:
        node: {type: string}
        figure: {type: string}
        values: {type: array, description: 'One value per step, or null where there is no data.', items: {type: number, format: double, nullable: true}}

    Mark:
      type: object
      required: [at, kind, text]
      properties:
        at: {type: string, format: date-time}
        node: {type: string, description: Absent if several nodes reported the same change.}
        kind: {type: string, enum: [started, setting, plugin, member, alert_raised, alert_cleared]}
        text: {type: string}

    Figure:
      type: object
      required: [name, unit, description]
      properties:
        name: {type: string}
        unit: {type: string, enum: [count, per_second, bytes, share, milliseconds]}
        description: {type: string}

    History:
      type: object
      required: [from, step, figures, series, marks]
      properties:
        from: {type: string, format: date-time, description: Time of the first value.}
        step: {type: integer, description: Seconds between two values.}
        figures: {type: array, items: {$ref: '#/components/schemas/Figure'}}
        series: {type: array, items: {$ref: '#/components/schemas/Series'}}
        marks: {type: array, items: {$ref: '#/components/schemas/Mark'}}

    TenantSpec:
      type: object
      description: A quota of 0 means no limit, and is the default.
      x-strict: true
      x-read-as: Tenant
      properties:
        name: {type: string, pattern: '^[a-z][a-z0-9-]{2,31}$', description: '3 to 32 lowercase letters, digits and `-`, beginning with a letter. It may be omitted if the path has it.'}
        max_connections: {type: integer, minimum: 0, maximum: 2147483647, description: Connected clients.}
        max_sessions: {type: integer, minimum: 0, maximum: 2147483647, description: Sessions of connected and offline clients.}
        max_subscriptions: {type: integer, minimum: 0, maximum: 2147483647, description: 'Subscriptions, including replays.'}
        publish_limit: {type: string, maxLength: 64, description: 'Messages per second from all its clients, optionally with a burst size, such as `500,1000`.'}
        max_storage: {type: string, maxLength: 64, description: 'Size of its queued, retained and delayed messages, such as `2GB`.'}
        zone: {type: string, maxLength: 255, description: "The zone that replaces the listener's zone after the login, or empty for none."}
        scope: {$ref: '#/components/schemas/TenantScope'}
        when_full: {$ref: '#/components/schemas/TenantWhenFull'}
      example: {name: acme, scope: cluster, max_connections: 5000, max_storage: 2GB}

    TenantScope:
      type: string
      description: 'Whether the quotas apply to each node, which is the default, or to the whole cluster.'
      enum: [node, cluster]
      x-enum-varnames: [QuotasPerNode, QuotasPerCluster]

    TenantWhenFull:
      type: string
      description: 'Whether a full queue drops its oldest messages, or refuses new ones. With `zone`, the default, the key `mqueue_when_full` of its zone decides.'
      enum: [zone, drop_oldest, refuse]
      x-enum-varnames: [WhenFullAsZone, WhenFullDropOldest, WhenFullRefuse]

    Tenant:
      type: object
      description: '`usage` is that of the whole cluster. `highest` has the highest values of any one running node.'
      required: [name, max_connections, max_sessions, max_subscriptions, publish_limit, max_storage, max_storage_bytes, zone, scope, when_full, deleting, usage, highest, missing, etag]
      properties:
        name: {type: string}
        max_connections: {type: integer, description: 0 means no limit.}
        max_sessions: {type: integer, description: 0 means no limit.}
        max_subscriptions: {type: integer, description: 0 means no limit.}
        publish_limit: {type: string}
        max_storage: {type: string}
        max_storage_bytes: {type: integer, format: int64, description: 0 means no limit.}
        zone: {type: string, description: Empty if the clients keep the zone of their listener.}
        scope: {$ref: '#/components/schemas/TenantScope'}
        when_full: {$ref: '#/components/schemas/TenantWhenFull'}
        deleting: {type: boolean, description: 'Its clients are refused, and some node may still have its data.'}
        usage: {$ref: '#/components/schemas/TenantUsage'}
        highest: {$ref: '#/components/schemas/TenantUsage'}
        missing: {type: array, items: {type: string}, description: 'Names of the nodes that have not responded. `usage` lacks their clients and storage, and their last seconds of traffic.'}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`.'}
      example:
        {name: acme, max_connections: 5000, max_sessions: 0, max_subscriptions: 0, publish_limit: '0', max_storage: 2GB, max_storage_bytes: 2147483648,
         zone: '', scope: cluster, when_full: zone, deleting: false, missing: [], etag: '"5d41402abc4b2a76b9719d91"',
         usage: {connections: 120, sessions: 150, subscriptions: 300, retained: 150, storage_bytes: 1048576, retained_bytes: 65536, messages_in: 86400, messages_out: 86400,
           bytes_in: 8640000, bytes_out: 8640000, dropped: 0, rejected: 0},
         highest: {connections: 120, sessions: 150, subscriptions: 300, retained: 150, storage_bytes: 1048576, retained_bytes: 65536, messages_in: 86400, messages_out: 86400,
           bytes_in: 8640000, bytes_out: 8640000, dropped: 0, rejected: 0}}

    TenantUsage:
      type: object
      description: >-
        In `usage`, the counters of messages, bytes and requests are totals that outlast restarts and do not fall when a node is down.
        In `highest`, and while a node runs a release without those totals, they count from the start of each node.
      required: [connections, sessions, subscriptions, retained, storage_bytes, retained_bytes, messages_in, messages_out, bytes_in, bytes_out, dropped, rejected]
      properties:
        connections: {type: integer, format: int64}
        sessions: {type: integer, format: int64}
        subscriptions: {type: integer, format: int64}
        retained: {type: integer, format: int64, description: 'Retained messages, each counted once although every node has a copy.'}
        storage_bytes: {type: integer, format: int64, description: 'What counts toward `max_storage`, as measured a few seconds ago. Retained messages count once.'}
        retained_bytes: {type: integer, format: int64, description: The part of `storage_bytes` that retained messages take.}
        messages_in: {type: integer, format: int64, description: Messages from its clients.}
        messages_out: {type: integer, format: int64, description: Messages to its clients.}
        bytes_in: {type: integer, format: int64, description: Bytes of all MQTT packets from its clients.}
        bytes_out: {type: integer, format: int64, description: Bytes of all MQTT packets to its clients.}
        dropped: {type: integer, format: int64, description: Messages for its clients that were dropped or have expired.}
        rejected: {type: integer, format: int64, description: Requests that a quota has refused.}

    TenantList:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Tenant'}}

    StreamSpec:
      type: object
      required: [filters]
      x-strict: true
      x-read-as: Stream
      properties:
        name: {type: string, pattern: '^[A-Za-z0-9_-]{1,64}$', description: 'Up to 64 letters, digits, `_` and `-`. It may be omitted if the path has it.'}
        filters: {type: array, minItems: 1, maxItems: 100, items: {type: string}, description: The topic filters to record. They cannot start with `$` unless they start with `$tenant/`.}
        max_age: {type: string, description: 'Older messages are removed. It is a duration such as `12h` or `30d`, or `0` for no limit. The default is `7d`.'}
        max_size: {type: string, description: 'The oldest messages are removed above this size, such as `500MB`. `0` means no limit. The default is `1GB`.'}
        replay: {type: boolean, description: 'Whether MQTT clients may read the stream through `$replay/` subscriptions. The default is `true`.'}
      example: {name: plant, filters: ['sensors/#'], max_age: 30d, max_size: 1GB}

    Stream:
      type: object
      required: [name, filters, max_age, max_size, max_age_seconds, max_size_bytes, source, state, messages, bytes, first_offset, last_offset, readers, gaps]
      properties:
        name: {type: string}
        filters: {type: array, items: {type: string}, description: Empty if the stream has no definition.}
        max_age: {type: string}
        max_size: {type: string}
        max_age_seconds: {type: integer, format: int64, description: 0 means no limit.}
        max_size_bytes: {type: integer, format: int64, description: 0 means no limit.}
        replay: {type: boolean, description: Whether MQTT clients may read the stream. Absent if the stream has no definition.}
        source:
          type: string
          description: Where the stream is defined. A definition in a configuration file is read-only. `none` means that the definition was removed and the messages remain.
          enum: [api, file, none]
          x-enum-varnames: [StreamFromAPI, StreamFromFile, StreamUndefined]
        state:
          type: string
          description: >-
            `stopped`: the stream exists and does not record. `pending`: it is defined and has not been created yet.
            `unavailable`: its home node does not respond, so its counts are unknown.
          enum: [recording, stopped, pending, unavailable]
          x-enum-varnames: [StreamRecording, StreamStopped, StreamPending, StreamUnavailable]
        problem: {type: string, description: Why the stream does not work as it is defined.}
        warnings: {type: array, items: {type: string}, description: 'Probable mistakes in the definition, such as a size that the store of the responding node cannot hold.'}
        node: {type: string, description: Name of the stream's home node.}
        messages: {type: integer, format: int64}
        bytes: {type: integer, format: int64, description: 'Size of the topics, payloads and properties.'}
        disk_bytes:
          type: integer
          format: int64
          description: >-
            Size on the disk of the home node, including overhead. It can be a few seconds old. Absent if it is unknown: the stream is
            not among the node's 20 largest groups or holders (see `get_usage`), or the node is down or runs an older release.
        first_offset: {type: integer, format: int64, description: 0 if the stream is empty.}
        last_offset: {type: integer, format: int64, description: 0 if the stream is empty.}
        oldest: {type: string, format: date-time, description: Absent if the stream is empty.}
        newest: {type: string, format: date-time, description: Absent if the stream is empty.}
        readers: {type: integer, format: int64, description: Replay subscriptions on all nodes.}
        gaps: {type: integer, format: int64, description: 'How often the stream may have missed messages, or removed messages before a reader had reached them, since each node started.'}
        dropped: {type: integer, format: int64, description: 'Messages that the home node had no room for, since it started. Absent if there are none.', x-go-type-skip-optional-pointer: true}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`. Absent if the stream has no definition.', x-go-type-skip-optional-pointer: true}
      example:
        {name: plant, filters: ['sensors/#'], max_age: 30d, max_size: 1GB, max_age_seconds: 2592000, max_size_bytes: 1073741824, source: api, state: recording,
         node: lacewing@10.0.0.1, messages: 86400, bytes: 4320000, disk_bytes: 8640000, first_offset: 1, last_offset: 86400, oldest: '2026-12-25T08:00:00Z',
         newest: '2026-12-26T07:59:59Z', readers: 2, gaps: 0}

    StreamList:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Stream'}}

    StreamPurge:
      type: object
      description: An empty object removes all messages.
      additionalProperties: false
      properties:
        before: {type: integer, format: int64, minimum: 0, description: Removes only the messages with a lower offset.}
      example: {before: 1000}

    StreamPurged:
      type: object
      required: [removed]
      properties:
        removed: {type: integer, format: int64, description: Number of removed messages.}
      example: {removed: 999}

    StreamMessage:
      type: object
      description: A `StoredMessage` with its offset and its MQTT 5 properties.
      required: [offset, topic, payload, size, qos, retain, at]
      properties:
        offset: {type: integer, format: int64, description: 'Offsets increase, and may skip numbers.'}
        position: {type: string, description: 'The `position` with which to continue after this message. Exports do not have it.', x-go-type-skip-optional-pointer: true}
        topic: {type: string}
        payload: {type: string, format: byte, description: The payload in Base64. It is truncated if it is shorter than `size`.}
        size: {type: integer, description: 'Size of the complete payload, in bytes.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        from: {type: string, description: Client ID of the publisher., x-go-type-skip-optional-pointer: true}
        at: {type: string, format: date-time, description: When the message was accepted.}
        properties: {$ref: '#/components/schemas/StreamMessageProperties'}
        decoded: {$ref: '#/components/schemas/DecodedPayload'}
      example: {offset: 17, topic: sensors/1/temp, payload: eyJ0ZW1wIjoyMS41fQ==, size: 13, qos: 1, retain: false, from: pump1, at: '2026-12-26T07:59:59.25Z'}

    StreamMessageProperties:
      type: object
      description: 'MQTT 5 properties, exactly as they were published. To publish them, pass them as `raw_properties`.'
      properties:
        content_type: {type: string, x-go-type-skip-optional-pointer: true}
        correlation_data: {type: string, format: byte, description: In Base64., x-go-type-skip-optional-pointer: true}
        message_expiry_interval: {type: integer, format: int64, minimum: 0, maximum: 4294967295, description: 'In seconds, counted from `at`.'}
        payload_format_indicator: {type: integer, minimum: 0, maximum: 1, description: 1 means that the payload is UTF-8 text., x-go-type-skip-optional-pointer: true}
        response_topic: {type: string, x-go-type-skip-optional-pointer: true}
        user_properties: {type: array, items: {$ref: '#/components/schemas/UserProperty'}, description: In their original order. A key can repeat., x-go-type-skip-optional-pointer: true}

    UserProperty:
      type: object
      required: [key, value]
      properties:
        key: {type: string}
        value: {type: string}

    StreamMessages:
      type: object
      required: [items, stream_id, removed_offset]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/StreamMessage'}}
        next: {type: string, description: The cursor of the next page. It is absent at the end.}
        next_offset: {type: integer, format: int64, description: 'For the order `asc`: the `offset` with which to continue, also at the end.'}
        stream_id: {type: string, description: 'It changes if the stream is deleted and created again, or restored from a backup. Earlier offsets may then no longer apply.'}
        resume_offset:
          type: integer
          format: int64
          description: >-
            For the order `asc`: it is present if `offset` is beyond the end of the stream, or if `position` is not one of
            this stream. The stream was then created again or restored, and the caller may have missed messages. The value
            is the offset from which the messages are new to the caller.
        removed_offset: {type: integer, format: int64, description: 'The highest offset that limits, a purge or damage have removed, or 0.'}
        gaps: {type: array, items: {type: integer, format: int64}, description: 'For the order `asc`: the offsets in the range of this page at which the stream may lack messages of any topic.', x-go-type-skip-optional-pointer: true}

    StreamSeries:
      type: object
      required: [since, until, interval_ms, points, skipped, truncated]
      properties:
        since: {type: string, format: date-time, description: The start of the first interval.}
        until: {type: string, format: date-time, description: 'The end of the period, exclusive.'}
        interval_ms: {type: integer, format: int64, description: The length of an interval.}
        points: {type: array, items: {$ref: '#/components/schemas/StreamPoint'}, description: 'The intervals that have values, oldest first.'}
        topics: {type: array, items: {$ref: '#/components/schemas/TopicSeries'}, description: 'If `topics` was requested: the series of single topics, sorted by topic.'}
        more_topics: {type: boolean, description: More topics have values than were requested. Only `points` includes those values.}
        skipped: {type: integer, format: int64, description: Matching messages that have no number in the field.}
        warning: {type: string, description: Why some of those messages could not be decoded., x-go-type-skip-optional-pointer: true}
        truncated: {type: boolean, description: 'The time ran out, so the oldest part of the period is missing.'}
        reached: {type: string, format: date-time, description: 'If `truncated` is set: the time of the oldest matching message that was read. Pass it as `until` to get the rest.'}
      example:
        {since: '2026-12-26T07:00:00Z', until: '2026-12-26T08:00:00Z', interval_ms: 18000, skipped: 0, truncated: false,
         points: [{at: '2026-12-26T07:00:00Z', count: 18, min: 21, max: 22.5, avg: 21.5}]}

    TopicSeries:
      type: object
      required: [topic, points]
      properties:
        topic: {type: string}
        points: {type: array, items: {$ref: '#/components/schemas/StreamPoint'}, description: 'The intervals that have values, oldest first.'}

    StreamPoint:
      type: object
      required: [at, count, min, max, avg]
      properties:
        at: {type: string, format: date-time, description: The start of the interval.}
        count: {type: integer, format: int64}
        min: {type: number, format: double}
        max: {type: number, format: double}
        avg: {type: number, format: double}

    RuleDialect:
      type: integer
      minimum: 3
      maximum: 5
      description: The major version of EMQX whose language the statement is written in. The default is 5.

    RuleObject:
      type: object
      description: A row or an input. Its fields depend on the statement and the event.
      additionalProperties: true
      x-go-type: json.RawMessage

    RuleOrigin:
      type: string
      description: What is defined in a configuration file is read-only.
      enum: [api, file]
      x-enum-varnames: [RuleFromAPI, RuleFromFile]

    RuleAction:
      type: object
      description: 'What a rule does with each row. The fields from `topic` on are for `republish`, and their strings are templates.'
      required: [type]
      properties:
        type:
          type: string
          description: '`none` only counts the rows.'
          enum: [sink, republish, log, none]
          x-enum-varnames: [RuleActionSink, RuleActionRepublish, RuleActionLog, RuleActionNone]
        sink: {type: string, description: Name of the sink.}
        body: {type: string, description: "For a sink of type `http`: a template that takes precedence over the sink's `body`."}
        topic: {type: string}
        qos: {type: string, description: '`0`, `1`, `2` or a placeholder. The default is the QoS of the input.'}
        retain: {type: string, description: '`true`, `false`, `as_received` or a placeholder. The default is `false`.'}
        payload: {type: string, description: The default is the row as JSON.}
        user_properties: {type: string, description: A placeholder whose value is an object.}
        properties:
          type: object
          description: 'MQTT 5 properties: `Content-Type`, `Correlation-Data`, `Message-Expiry-Interval`, `Payload-Format-Indicator` and `Response-Topic`.'
          additionalProperties: {type: string}
        direct_dispatch: {type: boolean, description: Rules do not run on the republished message.}

    RuleSpec:
      type: object
      required: [sql]
      x-read-as: Rule
      properties:
        name: {type: string, pattern: '^([A-Za-z0-9_][A-Za-z0-9_.:-]{0,127})?$', description: 'Up to 128 letters, digits and the characters `_-.:`. It may be omitted if the path has it.'}
        sql: {type: string}
        dialect: {$ref: '#/components/schemas/RuleDialect'}
        enabled: {type: boolean, description: The default is true.}
        description: {type: string}
        undefined_as_text: {type: boolean, description: 'Fills in templates as EMQX does: an undefined value becomes `undefined` in JSON and in a republished topic, and the values in a republished payload are not escaped.'}
        strings_as_json: {type: boolean, description: 'Makes templates insert any string that is valid JSON as JSON. If it is absent, an existing rule keeps its value, and a new rule gets false.'}
        dead_letters: {type: boolean, description: 'Stores the inputs on which the statement or a republish action fails, as dead letters of the kind `rule`. If it is absent, an existing rule keeps its value. A new rule then gets true and a `dead_letter_limit` of 10000 if it has a sink and lacks `undefined_as_text`, and otherwise false.'}
        dead_letter_limit: {type: integer, minimum: 0, description: 'The number of dead letters on each node beyond which the oldest is dropped, or 0 for no limit. With a limit, they also use at most 3% of the store. If it is absent, an existing rule keeps its value.'}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}}
      example:
        name: readings
        sql: 'SELECT clientid, payload.temp AS temp FROM "sensors/#" WHERE payload.temp > 20'
        actions: [{type: sink, sink: db}, {type: republish, topic: 'hot/${clientid}'}]

    Rule:
      type: object
      required: [name, sql, dialect, enabled, description, undefined_as_text, actions, source, sources, counters, rate]
      properties:
        name: {type: string}
        sql: {type: string}
        dialect: {$ref: '#/components/schemas/RuleDialect'}
        enabled: {type: boolean}
        description: {type: string}
        undefined_as_text: {type: boolean}
        strings_as_json: {type: boolean}
        dead_letters: {type: boolean}
        dead_letter_limit: {type: integer}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}}
        source: {$ref: '#/components/schemas/RuleOrigin'}
        sources: {type: array, items: {type: string}, description: The topic filters and events of the FROM clause.}
        created_at: {type: string, format: date-time, description: 'When the rule was created. Absent for a rule of a file, and for one that an earlier release has stored.'}
        counters: {$ref: '#/components/schemas/RuleCounters'}
        rate: {type: number, format: double, description: Matched inputs per second.}
        problem: {type: string, description: Why the rule does not work as it is defined.}
        warnings: {type: array, items: {type: string}, description: 'The placeholders of its actions that the statement cannot yield, and the parts of the statement that can never work.', x-go-type-skip-optional-pointer: true}
        missing_fields: {type: array, items: {type: string}, description: 'The selected fields, such as `payload.temp`, that all recent messages have lacked.', x-go-type-skip-optional-pointer: true}
        errors: {type: array, items: {$ref: '#/components/schemas/RuleError'}, description: 'The latest errors, newest first. Lists omit them.'}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`.', x-go-type-skip-optional-pointer: true}

    RuleCounters:
      type: object
      description: Counted since each node started or the rule was created. The counters of an action begin again when it is changed.
      required: [matched, passed, failed, rows, refused, actions_succeeded, actions_failed]
      properties:
        matched: {type: integer, format: int64, description: Inputs that matched the FROM clause.}
        passed: {type: integer, format: int64, description: Inputs that yielded rows.}
        failed: {type: integer, format: int64, description: Inputs on which the statement failed.}
        rows: {type: integer, format: int64}
        refused: {type: integer, format: int64, description: Messages that were rejected because there was no room for their rows.}
        actions_succeeded: {type: integer, format: int64, description: 'Rows that were queued, republished or logged.'}
        actions_failed: {type: integer, format: int64}
        dead_letters: {type: integer, description: The dead letters that the rule has now., x-go-type-skip-optional-pointer: true}

    RuleError:
      type: object
      required: [at, node, error, input]
      properties:
        at: {type: string, format: date-time}
        node: {type: string}
        error: {type: string}
        input: {$ref: '#/components/schemas/RuleObject'}

    RuleList:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Rule'}}

    RuleFailure:
      type: object
      required: [code, message]
      properties:
        code: {$ref: '#/components/schemas/ErrorCode'}
        message: {type: string}
        line: {type: integer, description: 'Where the statement does not compile, counted from 1.'}
        column: {type: integer, description: Counted in characters from 1.}

    RuleTest:
      type: object
      description: >-
        `input` has the fields of a message, such as `topic`, `qos`, `clientid`, `username` and `payload` (a string), or
        those of an event. Its field `event` chooses among the statement's events. Without a `topic`, the topic filters
        are not checked. A binary payload is given in hexadecimal as `payload_hex`.
      required: [sql]
      properties:
        sql: {type: string}
        dialect: {$ref: '#/components/schemas/RuleDialect'}
        input: {$ref: '#/components/schemas/RuleObject'}
      example:
        sql: 'SELECT payload.temp AS temp FROM "sensors/#"'
        input: {topic: sensors/1, qos: 1, clientid: pump1, payload: '{"temp": 21.5}'}

    RuleTestResult:
      type: object
      required: [rows]
      properties:
        rows: {type: array, items: {$ref: '#/components/schemas/RuleObject'}, description: Empty if nothing matches or the statement fails.}
        error: {type: string, description: Why the statement failed on this input.}
        warnings: {type: array, items: {type: string}, description: 'Likely mistakes, such as undefined values.'}
      example: {rows: [{temp: 21.5}]}

    RuleTrial:
      type: object
      required: [sql]
      properties:
        sql: {type: string}
        dialect: {$ref: '#/components/schemas/RuleDialect'}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}}
        seconds: {type: integer, minimum: 1, maximum: 10, default: 10}
        limit: {type: integer, minimum: 1, maximum: 100, default: 20}
        since: {type: string, format: date-time, description: Runs the rule on the recorded messages from this time on.}
        until: {type: string, format: date-time, description: 'The end of that period, exclusive. It needs `since`.'}
      example: {sql: 'SELECT payload.temp AS temp FROM "sensors/#"', actions: [{type: sink, sink: db}], seconds: 5}

    RuleTrialResult:
      type: object
      required: [matched, items]
      properties:
        matched: {type: integer, format: int64, description: 'Inputs that matched the FROM clause, including those beyond the limit.'}
        items: {type: array, items: {$ref: '#/components/schemas/RuleTrialItem'}, description: Oldest first.}
        truncated: {type: boolean, description: A trial on recorded messages ran out of time before it reached the limit or the end of the period.}

    RuleTrialItem:
      type: object
      description: Long payloads and requests are shortened to 4 KiB. A warning says if rows are omitted.
      required: [at, node, input, rows, warnings, requests]
      properties:
        at: {type: string, format: date-time}
        node: {type: string}
        input: {$ref: '#/components/schemas/RuleObject'}
        rows: {type: array, items: {$ref: '#/components/schemas/RuleObject'}}
        error: {type: string}
        warnings: {type: array, items: {type: string}}
        requests: {type: array, items: {$ref: '#/components/schemas/RuleRequest'}}

    RuleRequest:
      type: object
      required: [action, text]
      properties:
        action: {type: string, description: 'Names the action, such as `sink db`.'}
        text: {type: string, description: What the action would send.}

    BackfillPeriod:
      type: object
      required: [since]
      x-read-as: Backfill
      properties:
        since: {type: string, format: date-time}
        until: {type: string, format: date-time, description: 'The end of the period, exclusive. The default is the rule''s `created_at`, and without that it is required. Messages that are recorded after the start of the backfill are never included.', x-go-type-skip-optional-pointer: true, x-omitzero: true}
        offset: {type: integer, format: int64, minimum: 0, description: 'The lowest offset. To resume a failed or canceled backfill, pass its `since`, `until` and `offset`.'}
      example: {since: '2026-12-01T00:00:00Z', until: '2026-12-26T08:00:00Z'}

    Backfill:
      type: object
      required: [state, stream, since, until, offset, matched, failed, rows]
      properties:
        state: {type: string, enum: [running, done, failed], x-enum-varnames: [BackfillRunning, BackfillDone, BackfillFailed]}
        stream: {type: string, description: Name of the stream that it reads.}
        since: {type: string, format: date-time}
        until: {type: string, format: date-time}
        offset: {type: integer, format: int64, description: The messages below this offset have been processed.}
        reached: {type: string, format: date-time, description: The time of the last processed message. It shows the progress between `since` and `until`.}
        matched: {type: integer, format: int64, description: Messages that matched the FROM clause.}
        failed: {type: integer, format: int64, description: Messages on which the statement or an action failed.}
        last_failure: {type: string, description: The offset and the error of the latest message that is counted in `failed`.}
        rows: {type: integer, format: int64, description: 'Rows that were queued, summed over the sinks.'}
        paused: {type: string, description: Why a running backfill is waiting.}
        error: {type: string, description: Why the backfill failed.}
      example: {state: running, stream: plant, since: '2026-12-01T00:00:00Z', until: '2026-12-26T08:00:00Z', offset: 52001, reached: '2026-12-09T17:20:00Z', matched: 52000, failed: 0, rows: 1730}

    PayloadSchemaType:
      type: string
      description: The language of a schema.
      enum: [json, protobuf]
      x-enum-varnames: [SchemaJSON, SchemaProtobuf]

    PayloadSchemaSpec:
      type: object
      required: [type, definition]
      x-read-as: PayloadSchema
      properties:
        name: {type: string, pattern: '^([A-Za-z0-9_][A-Za-z0-9_.:-]{0,127})?$', description: 'If it is given, it must equal the name in the path.'}
        type: {$ref: '#/components/schemas/PayloadSchemaType'}
        definition: {type: string, description: 'The text of a JSON Schema, or a Protobuf descriptor set in Base64. The limit is 1 MB before encoding.'}
        json_mapping: {type: boolean, description: 'Decodes Protobuf with its standard JSON mapping, and not with the declared fields.', x-go-type-skip-optional-pointer: true}

    PayloadSchema:
      type: object
      required: [name, type, definition, json_mapping, source, message_types, rules, validations]
      properties:
        name: {type: string}
        type: {$ref: '#/components/schemas/PayloadSchemaType'}
        definition: {type: string, description: 'The text of a JSON Schema, or a Protobuf descriptor set in Base64.'}
        json_mapping: {type: boolean, description: Protobuf is decoded with its standard JSON mapping.}
        source: {$ref: '#/components/schemas/RuleOrigin'}
        message_types: {type: array, items: {type: string}, description: The full names of the Protobuf message types.}
        rules: {type: array, items: {type: string}, description: The rules that name the schema.}
        validations: {type: array, items: {type: string}, description: The validations that use the schema.}
        warnings: {type: array, items: {type: string}, description: 'Likely mistakes, such as unknown keywords.', x-go-type-skip-optional-pointer: true}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`.', x-go-type-skip-optional-pointer: true}

    PayloadSchemaList:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/PayloadSchema'}}

    ValidationAction:
      type: string
      description: >-
        What happens to an invalid message. `drop`, the default, rejects it. `disconnect` also disconnects its publisher.
        `ignore` only counts and reports it.
      enum: [drop, disconnect, ignore]
      x-enum-varnames: [ValidationDrop, ValidationDisconnect, ValidationIgnore]

    ValidationSpec:
      type: object
      required: [topics, schema]
      x-read-as: Validation
      properties:
        name: {type: string, pattern: '^([A-Za-z0-9_][A-Za-z0-9_.:-]{0,127})?$', description: 'If it is given, it must equal the name in the path.'}
        topics: {type: array, minItems: 1, maxItems: 1000, items: {type: string}, description: Topic filters. They include the prefix of a tenant and any mountpoint.}
        schema: {type: string, description: The name of the schema that the payloads must match.}
        message_type: {type: string, description: The message type of a Protobuf schema. Its package is optional., x-go-type-skip-optional-pointer: true}
        failure_action: {$ref: '#/components/schemas/ValidationAction'}
        refuse_wills: {type: boolean, description: Refuses a client whose will is invalid. Otherwise such a client only raises an alert., x-go-type-skip-optional-pointer: true}

    Validation:
      type: object
      required: [name, topics, schema, message_type, failure_action, refuse_wills, source, passed, failed]
      properties:
        name: {type: string}
        topics: {type: array, items: {type: string}, description: Topic filters.}
        schema: {type: string, description: The name of the schema.}
        message_type: {type: string, description: Empty for a JSON Schema.}
        failure_action: {$ref: '#/components/schemas/ValidationAction'}
        refuse_wills: {type: boolean, description: A client whose will is invalid is refused.}
        source: {$ref: '#/components/schemas/RuleOrigin'}
        passed: {type: integer, format: int64, description: 'Valid messages on all nodes, since each node started.'}
        failed: {type: integer, format: int64, description: 'Invalid messages on all nodes, since each node started.'}
        failures: {type: array, items: {$ref: '#/components/schemas/ValidationFailure'}, description: 'The latest 20 failures of each node, newest first. Absent in a list, and if there are none.', x-go-type-skip-optional-pointer: true}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`.', x-go-type-skip-optional-pointer: true}

    ValidationFailure:
      type: object
      required: [at, node, client_id, topic, reason]
      properties:
        at: {type: string, format: date-time}
        node: {type: string}
        client_id: {type: string, description: Client ID of the publisher.}
        topic: {type: string}
        reason: {type: string, description: Why the payload is invalid. It can quote the payload.}

    ValidationList:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Validation'}}

    SinkSettings:
      type: object
      description: 'The keys that follow `sink.NAME.` in a configuration file, except `type` and `description`.'
      additionalProperties: {type: string}

    SinkSpec:
      type: object
      required: [type, settings]
      x-read-as: Sink
      properties:
        name: {type: string, pattern: '^([A-Za-z0-9_][A-Za-z0-9_.:-]{0,127})?$', description: As for a rule.}
        type: {type: string}
        description: {type: string}
        settings: {$ref: '#/components/schemas/SinkSettings'}
      example:
        name: db
        type: postgresql
        settings: {url: 'postgres://lacewing@127.0.0.1:5432/iot', sql: 'INSERT INTO readings (device, temp) VALUES (${clientid}, ${temp})'}

    Sink:
      type: object
      required: [name, type, description, settings, source, rules, nodes]
      properties:
        name: {type: string}
        type: {type: string}
        description: {type: string}
        settings: {$ref: '#/components/schemas/SinkSettings'}
        source: {$ref: '#/components/schemas/RuleOrigin'}
        rules: {type: array, items: {type: string}, description: The rules that write to the sink.}
        warnings: {type: array, items: {type: string}, description: 'The placeholders that a rule cannot yield, or that the rows queued on the responding node lack.', x-go-type-skip-optional-pointer: true}
        nodes: {type: array, items: {$ref: '#/components/schemas/Connector'}, description: The state on each node.}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`.', x-go-type-skip-optional-pointer: true}

    SinkList:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Sink'}}

    SinkTestResult:
      type: object
      required: [ok]
      properties:
        ok: {type: boolean}
        error: {type: string}

    SinkField:
      type: object
      required: [key, type, description, required, secret, template]
      properties:
        key: {type: string}
        type: {type: string, description: 'The type of the value, as in the configuration reference.'}
        description: {type: string}
        default: {type: string}
        enum: {type: array, items: {type: string}}
        required: {type: boolean}
        secret: {type: boolean}
        template: {type: boolean, description: 'The value may contain placeholders such as `${temp}`.'}

    SinkType:
      type: object
      required: [name, title, fields]
      properties:
        name: {type: string}
        title: {type: string}
        fields: {type: array, items: {$ref: '#/components/schemas/SinkField'}}

    SinkTypes:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/SinkType'}}

    Question:
      type: object
      required: [topic]
      properties:
        topic: {type: string, minLength: 1, maxLength: 65535}
        publisher: {type: string, description: Client ID of the publisher.}
        receiver: {type: string, description: Client ID of the intended receiver.}
        username: {type: string, description: 'Username of the publisher. It is used only if the publisher is not connected. Without `publisher`, it stands for a client of that user with any client ID.'}
        qos: {type: integer, minimum: 0, maximum: 2, default: 0}
        retain: {type: boolean, default: false}
        size: {type: integer, minimum: 0, maximum: 268435455, description: 'Payload size in bytes. It is ignored if `payload` is given. Without either, the payload has one byte.'}
        payload: {type: string, description: The payload on which the validations and rules run.}
        base64: {type: boolean, description: Whether `payload` is in base64., x-go-type-skip-optional-pointer: true}

    Step:
      type: object
      required: [stage, outcome, message]
      properties:
        stage: {type: string, enum: [login, publish_rules, rewrite, limits, rules, retain, routes, share, receive_rules, session, queue, delivery]}
        outcome: {type: string, enum: [passes, ends, unsure, note], description: '`ends` means that the message stops at this step.'}
        message: {type: string, description: What happens at this step and why.}
        node: {type: string}
        client_id: {type: string}
        rule: {type: string, description: The rule or setting that decided.}
        advice: {type: string, description: A suggested fix.}
        rows: {type: array, items: {type: string}, description: 'Only for admins. The first ten rows that a rule yields, each as JSON text.', x-go-type-skip-optional-pointer: true}
        condition: {type: string, description: Only for admins. The condition of a rule that the message does not meet., x-go-type-skip-optional-pointer: true}
        details: {type: array, items: {type: string}, description: 'Only for admins. Errors, warnings and hints, which may quote a payload, a statement or a schema.', x-go-type-skip-optional-pointer: true}

    ConnectorReceiver:
      type: object
      description: A bridge, sink, web hook or stream on the path of a message.
      required: [kind, name, state, arrives, queue]
      properties:
        kind:
          type: string
          enum: [bridge, sink, web_hook, stream]
          x-enum-varnames: [ReceiverBridge, ReceiverSink, ReceiverWebHook, ReceiverStream]
        name: {type: string}
        node: {type: string, description: The node whose state is shown., x-go-type-skip-optional-pointer: true}
        state: {type: string, description: 'The state as in `list_connectors` or `list_streams`, or `unknown` if the node that runs the connector does not answer.'}
        arrives:
          type: string
          description: 'Whether the connector sends or records the message, or a row or an event for it. `later` means that it stays queued for now.'
          enum: ['yes', 'no', later, unsure]
          x-enum-varnames: [ConnectorGets, ConnectorMisses, ConnectorGetsLater, ConnectorMayGet]
        queue: {type: integer, description: Queued messages on all nodes that answer. A stream has no queue.}
        queue_age: {type: number, format: double, description: Age of the oldest queued message in seconds. Absent if the queue is empty.}

    Explanation:
      type: object
      required: [steps, arrives, receivers]
      properties:
        arrives: {type: string, enum: ['yes', 'no', later, unsure], description: 'Whether the receiver gets the message, or whether any client or connector does if no receiver was specified. It is `unsure` if a step between the publisher and the receivers could not be checked, and `later` if a connector only queues the message.'}
        receivers: {type: integer, description: Number of clients that would get the message. Connectors are not counted.}
        connectors: {type: array, items: {$ref: '#/components/schemas/ConnectorReceiver'}, x-go-type-skip-optional-pointer: true}
        unchecked:
          type: array
          items: {type: string}
          description: >-
            What has not been checked. Delivery is certain only if this field is absent. With `yes` or `later`, it can only name the two ends of the
            path: a publisher that was not specified, and the remote system of a connector.
          x-go-type-skip-optional-pointer: true
        steps: {type: array, items: {$ref: '#/components/schemas/Step'}}

    NodeState:
      type: object
      required: [node, running, self]
      properties:
        node: {type: string}
        self: {type: boolean, description: Whether this node handled the request.}
        running: {type: boolean}
        leader: {type: boolean}
        tiebreaker: {type: boolean, description: 'True if the node has `cluster.role = tiebreaker`, so that it votes and stores copies, but serves no clients. Absent for a server.', x-go-type-skip-optional-pointer: true}
        note: {type: string, description: 'What the node is waiting for, or why it is down.'}
        release: {type: string}
        uptime: {type: integer, format: int64, description: Uptime in seconds.}
        clients: {type: integer, format: int64}
        sessions: {type: integer, format: int64}
        in: {type: number, format: double}
        out: {type: number, format: double}
        processor: {type: number, format: double, description: 'CPU usage, from 0 to 1.'}
        memory: {type: integer, format: int64, description: 'Memory used by the process, in bytes.'}
        memory_limit: {type: integer, format: int64, description: Memory limit in bytes.}
        durability: {type: string, enum: [fsync, interval, 'off', memory]}
        disk_fault: {type: string, description: Why the store is rejecting writes. Absent while it accepts them.}
        disk_used: {type: integer, format: int64, description: Size of the store in bytes.}
        disk_pages: {type: integer, format: int64, description: 'The part of disk_used that is in page files, which hold long queues.'}
        disk_reserved: {type: integer, format: int64, description: 'Bytes that the store has allocated for future writes, in addition to disk_used.'}
        disk_copies: {type: integer, format: int64, description: 'Bytes of the copies that the node stores for other nodes, in addition to disk_used.'}
        disk_free: {type: integer, format: int64}
        sync_time: {type: number, format: double, description: 'Recent duration of a disk sync, in milliseconds.'}
        state: {type: string, description: '`serving`, `tiebreaker`, `degraded`, `isolated`, `draining`, `closed`, `waiting` or `retired`. A node is `isolated` as soon as it lacks its quorum, even while it is still ready. Absent if the node is down.'}
        draining: {type: boolean, description: Whether the node is moving its clients to other nodes.}
        drained: {type: boolean, description: 'Whether the drain is complete, so that the node can leave.'}
        left: {type: integer, format: int64, description: Number of sessions and messages that remain to be moved.}
        plugins: {type: array, items: {type: string, example: emqx_retainer}, description: 'The active plugins, including those that REST API v3 does not list.'}
        links: {type: array, items: {$ref: '#/components/schemas/Link'}}
        safe_to_stop: {type: boolean, description: 'Whether every home keeps a quorum of current copies if the node stops now. Absent if the node is down, is not in a cluster, or runs a release without replication.'}
        reasons: {type: array, items: {type: string}, description: Why it is not safe to stop the node., x-go-type-skip-optional-pointer: true}
        shortages: {type: array, items: {type: string}, description: 'What the other nodes would lack without the node, in full sentences. Absent if that is unknown.'}

    Link:
      type: object
      required: [node, up, queue]
      properties:
        node: {type: string, description: The node at the other end of the link.}
        up: {type: boolean}
        queue: {type: integer, description: Number of queued messages.}
        queue_age: {type: number, format: double, description: Milliseconds for which messages or journal entries have been waiting for the other node's acknowledgment.}
        round_trip: {type: number, format: double, description: Duration of the last heartbeat in milliseconds. Absent while heartbeats fail.}
        clock_offset: {type: number, format: double, description: Milliseconds by which the other node's clock is ahead. Absent until it has been measured.}
        sent: {type: number, format: double, description: Bytes sent to the other node per second.}
        received: {type: number, format: double, description: Bytes received from the other node per second.}

    Nodes:
      type: object
      required: [items, majority]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/NodeState'}}
        majority: {type: boolean, description: 'Whether the cluster has a quorum, so that settings can be changed.'}
        replication: {$ref: '#/components/schemas/Replication'}

    Replication:
      type: object
      description: The replication of sessions. Absent if the node that received the request is not in a cluster.
      required: [setting, copies, homes]
      properties:
        setting: {type: string, description: The value of `cluster.replication.copies` that is in effect., example: auto}
        copies: {type: integer, description: Number of copies that each home should have.}
        homes: {type: array, items: {$ref: '#/components/schemas/Home'}, description: 'All homes, sorted by owner.'}

    Home:
      type: object
      description: A node's journal, with the persistent sessions and queued messages in it.
      required: [id, owner, term, state, under_replicated, copies]
      properties:
        id: {type: string, description: The ID of the home. A node whose home was adopted starts a new home with another ID.}
        owner: {type: string, description: Name of the node that created the home.}
        host: {type: string, description: Name of the node that serves the home now. Absent during an election., x-go-type-skip-optional-pointer: true}
        term: {type: integer, format: int64, description: 'The Raft term, or 0 if the home is not replicated.'}
        state:
          type: string
          enum: [serving, down, adopting, adopted]
          x-enum-varnames: [HomeServing, HomeDown, HomeAdopting, HomeAdopted]
          description: >-
            `serving`: the owner serves the home. `down`: no node serves it. `adopting`: another node is taking it over.
            `adopted`: another node is moving its sessions to the running nodes, after which the home is deleted.
        under_replicated: {type: boolean, description: Whether the home has fewer current copies than it should.}
        copies: {type: array, items: {$ref: '#/components/schemas/HomeCopy'}}

    HomeCopy:
      type: object
      required: [node, role, up]
      properties:
        node: {type: string, description: Name of the node that stores the copy.}
        rack: {type: string, description: The node's rack. Absent if it has none., x-go-type-skip-optional-pointer: true}
        role:
          type: string
          enum: [leader, voter, learner]
          x-enum-varnames: [CopyLeader, CopyVoter, CopyLearner]
          description: A learner is a new copy that does not count towards the quorum until it has caught up.
        up: {type: boolean, description: Whether the node is reachable.}
        lag: {type: integer, format: int64, description: 'Number of log entries by which the copy is behind the leader. Absent if the host did not respond.'}

    Listener:
      type: object
      required: [node, name, address, open]
      properties:
        node: {type: string}
        name: {type: string, example: 'mqtt:tcp external'}
        address: {type: string, description: The same as `listen_on` in REST API v3.}
        open: {type: boolean}
        remaining_clients: {type: integer, description: The clients that are still connected through a listener that is not open., x-go-type-skip-optional-pointer: true}
        error: {type: string, description: Why the listener could not be opened. A listener that an operator has stopped has none., x-go-type-skip-optional-pointer: true}

    Setup:
      type: object
      required: [cluster, default_password, endpoints]
      properties:
        cluster: {type: string, description: The value of `cluster.name`., example: plant}
        default_password: {type: boolean, description: Whether the built-in admin user still has the default password.}
        endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}

    Endpoint:
      type: object
      description: An open listener for clients.
      required: [node, name, address, zone, anonymous]
      properties:
        node: {type: string}
        name: {type: string, example: 'mqtt:tcp external'}
        address: {type: string, example: '0.0.0.0:1883'}
        path: {type: string, description: 'The URL path of a WebSocket listener, or `*` if it accepts any.', example: /mqtt, x-go-type-skip-optional-pointer: true}
        zone: {type: string, example: external}
        anonymous: {type: boolean, description: Whether a client on another machine can connect without a password or a certificate.}
        no_plugin:
          type: boolean
          description: Whether the node has no authentication plugin. By default, it then admits local clients without a login.
          x-go-type-skip-optional-pointer: true
        clients_without_login:
          type: integer
          description: With `no_plugin`, the number of connected clients that will need a login once a plugin is loaded.
          x-go-type-skip-optional-pointer: true

    ServerCertificate:
      type: object
      required: [node, listener, subject, issuer, names, not_before, not_after, self_signed, fingerprint, file]
      properties:
        node: {type: string}
        listener: {type: string, example: 'mqtt:ssl external'}
        subject: {type: string, example: CN=broker.example.com}
        issuer: {type: string}
        names: {type: array, items: {type: string}, description: The DNS names and IP addresses that the certificate is valid for.}
        not_before: {type: string, format: date-time}
        not_after: {type: string, format: date-time}
        self_signed: {type: boolean}
        fingerprint: {type: string, description: SHA-256 hash of the certificate in hexadecimal.}
        file: {type: string, description: Path of the certificate file on the node. It is empty for a certificate that was obtained for `acme.domains`.}
        next_renewal: {type: string, format: date-time, description: When the cluster next orders a certificate for this listener. It is absent unless `acme.domains` applies to the listener.}

    ServerCertificates:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/ServerCertificate'}}

    DescribedSetting:
      type: object
      required: [key, type, value, default, origin, description]
      properties:
        key: {type: string, example: mqtt.max_packet_size}
        pattern: {type: string, description: 'The key with its placeholders, if it has any. A row whose `key` equals its `pattern` is a template and has no value.', example: bridge.$name.address, x-go-type-skip-optional-pointer: true}
        type: {type: string, description: 'The type, as in the configuration reference.', example: bytesize}
        value: {type: string, description: 'The value in effect, unless there is a `result`. Durations are in milliseconds, and sizes in bytes.'}
        stated: {type: string, description: 'The value as it was written. Absent if the key is not set.', example: 1MB}
        follows: {type: string, description: 'The key whose value applies because this key is not set.', x-go-type-skip-optional-pointer: true}
        auto: {type: boolean, description: 'True if the value is `auto`, whether that is set, inherited from another key, or the default.', x-go-type-skip-optional-pointer: true}
        result:
          type: string
          description: >-
            What the node makes of a key that it decides itself: a number in the unit of `value`, `store_limited` for no limit until the
            store is nearly full, `adaptive` if the node starts with `value` and adapts it, or `per_client`. Absent if `value` applies.
          x-go-type-skip-optional-pointer: true
        hot: {type: boolean, description: Whether a change takes effect without a restart of the node or of a plugin., x-go-type-skip-optional-pointer: true}
        default: {type: string, description: 'The default, in the syntax of the configuration file.', example: 1MB}
        choices: {type: array, items: {type: string}, description: The allowed values of an enum or a list., x-go-type-skip-optional-pointer: true}
        origin: {type: string, description: 'Where the value was set: default, file, environment, flag, or at runtime for the cluster, plugin or node.', example: file}
        source: {type: string, description: 'The exact source, such as a file and line.', x-go-type-skip-optional-pointer: true}
        pending: {type: string, description: 'The different value that takes effect at the next restart, if there is one.'}
        overridden: {type: string, description: 'The different value from the file, the environment or a flag that a runtime value overrides.'}
        translated_from: {type: string, description: 'If the value names a file that is generated from mosquitto''s files, the files to edit.', x-go-type-skip-optional-pointer: true}
        app: {type: string, description: The application name under which REST API v3 changes the key. Absent if it cannot., x-go-type-skip-optional-pointer: true}
        plugin: {type: string, description: The plugin that owns the key., example: emqx_retainer, x-go-type-skip-optional-pointer: true}
        description: {type: string}

    DescribedSettings:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/DescribedSetting'}}
        etags: {type: object, additionalProperties: {type: string}, description: 'The version of each plugin key that has a runtime value on any node, for `base_etags`.', x-go-type-skip-optional-pointer: true}

    PluginState:
      type: object
      required: [name, node, active, problems]
      properties:
        name: {type: string, example: emqx_auth_pgsql}
        node: {type: string}
        active: {type: boolean}
        auth_order: {type: integer, description: 'Position in the authentication order, starting at 1. Absent for other plugins.'}
        problems: {type: array, items: {type: string}, description: 'What keeps the plugin from working, such as an unreachable database.'}
        inherited: {type: boolean, description: True if the plugin is loaded only because the members ran it when the node joined., x-go-type-skip-optional-pointer: true}
        testable: {type: boolean, description: Whether `test_plugin` supports the plugin., x-go-type-skip-optional-pointer: true}

    PluginStates:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/PluginState'}}

    PluginSettingsChange:
      type: object
      x-strict: true
      properties:
        node: {type: string, description: Change only this node. The default is all nodes., x-go-type-skip-optional-pointer: true}
        set: {type: object, maxProperties: 1000, additionalProperties: {type: string}, description: 'New values by key, in the syntax of the configuration file.', x-go-type-skip-optional-pointer: true}
        unset: {type: array, maxItems: 1000, items: {type: string}, description: Keys that return to their defaults., x-go-type-skip-optional-pointer: true}
        drop_samples: {type: boolean, description: 'Turn off the sample queries and requests of a plugin that is not loaded, as the same keys would in a file.', x-go-type-skip-optional-pointer: true}
        force: {type: boolean, description: 'Change a plugin even if its server then rejects the broker''s login, or a stored secret goes to another server.', x-go-type-skip-optional-pointer: true}
        store_all: {type: boolean, description: 'Store every value in `set`, even one that is already in effect.', x-go-type-skip-optional-pointer: true}
        base_etags: {type: object, maxProperties: 2000, additionalProperties: {type: string}, description: 'The entries of `etags` in `describe_settings` that must still be current, by key. An empty value stands for no entry.', x-go-type-skip-optional-pointer: true}
      example: {set: {bridge.cloud.address: 'mqtts://broker.example.com', bridge.cloud.forwards: 'plant/#'}}

    PluginTestResult:
      type: object
      required: [ok, items]
      properties:
        ok: {type: boolean, description: Whether every check has passed on every node.}
        items: {type: array, items: {$ref: '#/components/schemas/PluginCheck'}}

    PluginCheck:
      type: object
      required: [node, subject, outcome, detail]
      properties:
        node: {type: string}
        subject: {type: string, description: 'What was tried: `login`, `settings`, or the key of a query or URL.'}
        outcome: {$ref: '#/components/schemas/PluginCheckOutcome'}
        detail: {type: string, description: Why the check has not passed. Empty if it has.}

    PluginCheckOutcome:
      type: string
      description: >-
        `rejected`: the server rejects the broker's own login. `unreachable`: the server does not answer. `failed`: any other error.
        `inconclusive`: the answer does not show whether the settings work, or the node has not responded.
      enum: [passed, rejected, unreachable, failed, inconclusive]
      x-enum-varnames: [PluginCheckPassed, PluginCheckRejected, PluginCheckUnreachable, PluginCheckFailed, PluginCheckInconclusive]

    ReachabilityTest:
      type: object
      required: [address]
      properties:
        address: {type: string, minLength: 1, maxLength: 300, description: Host and port., example: 'db.example.com:5432'}

    Reachability:
      type: object
      required: [node, milliseconds]
      properties:
        node: {type: string}
        milliseconds: {type: number, format: double, description: Duration of the attempt.}
        error: {type: string, description: Why the connection failed. Absent if it succeeded.}

    Reachabilities:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Reachability'}}

    Listeners:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Listener'}}

    AccessRuleSource:
      type: string
      description: 'Where rules come from: the cluster''s metadata, the node''s ACL file, or the built-in rules of a node without a file.'
      enum: [cluster, file, built_in]
      x-enum-varnames: [RulesFromCluster, RulesFromFile, RulesBuiltIn]

    AccessRule:
      type: object
      required: [line, text]
      properties:
        line: {type: integer, description: The line on which the rule begins.}
        text: {type: string, description: 'The rule on one line, without comments.'}

    NodeAccessRules:
      type: object
      description: The rules that one node has in effect.
      required: [node, source, rules, digest]
      properties:
        node: {type: string}
        source: {$ref: '#/components/schemas/AccessRuleSource'}
        version: {type: integer, description: The version of the cluster's rules., x-go-type-skip-optional-pointer: true}
        file: {type: string, description: Absolute path of the ACL file., x-go-type-skip-optional-pointer: true}
        translated_from: {type: string, description: 'On a node that runs a `mosquitto.conf`, the files to edit. `file` is generated from them.', x-go-type-skip-optional-pointer: true}
        rules: {type: integer, description: Number of rules.}
        digest: {type: string, description: 'A checksum of the rules that ignores comments and layout.'}

    AccessRules:
      type: object
      required: [source, version, text, rules, warnings, nodes, consistent]
      properties:
        source: {$ref: '#/components/schemas/AccessRuleSource'}
        version: {type: integer, description: 'The latest version, or 0 if the cluster has never had rules. Send it as `base_version` with a change.'}
        text: {type: string, description: The rules in the syntax of the ACL file.}
        rules: {type: array, items: {$ref: '#/components/schemas/AccessRule'}}
        warnings: {type: array, items: {type: string}, description: Rules that are valid but probably do not do what their author meant.}
        nodes: {type: array, items: {$ref: '#/components/schemas/NodeAccessRules'}}
        consistent: {type: boolean, description: Whether all nodes that responded have the same rules.}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`.', x-go-type-skip-optional-pointer: true}
      example:
        source: cluster
        version: 2
        text: "{allow, all, pubsub, [\"dev/%u/#\"]}.\n{deny, all}.\n"
        rules: [{line: 1, text: '{allow, all, pubsub, ["dev/%u/#"]}.'}, {line: 2, text: '{deny, all}.'}]
        warnings: []
        nodes: [{node: lacewing@10.0.0.1, source: cluster, version: 2, rules: 2, digest: 5c1f0e6a9b3d7742}]
        consistent: true

    AccessRulesChange:
      type: object
      required: [text]
      x-strict: true
      x-read-as: AccessRules
      properties:
        text: {type: string, description: 'At least one rule, in the syntax of the ACL file. The limit is 4 MiB.'}
        comment: {type: string, maxLength: 1024, x-go-type-skip-optional-pointer: true}
        base_version: {type: integer, minimum: 0, description: 'If present, the change is refused unless this is the latest version.'}
      example: {text: "{allow, all, pubsub, [\"dev/%u/#\"]}.\n{deny, all}.\n", comment: Each device gets its own topics., base_version: 1}

    AccessRulesRollback:
      type: object
      required: [version]
      additionalProperties: false
      properties:
        version: {type: integer, minimum: 0, description: 'The version to return to. With 0, each node uses its own ACL file again.'}
        comment: {type: string, maxLength: 1024, x-go-type-skip-optional-pointer: true}
        base_version: {type: integer, minimum: 0, description: 'If present, the change is refused unless this is the latest version.'}
      example: {version: 1, base_version: 2}

    AccessRulesApplied:
      type: object
      required: [version, changed, rules, warnings, nodes, pending_nodes]
      properties:
        version: {type: integer, description: The latest version.}
        changed: {type: boolean, description: False if these rules were already the latest version.}
        rules: {type: integer, description: Number of rules; 0 if the nodes use their files.}
        warnings: {type: array, items: {type: string}}
        nodes: {type: array, items: {$ref: '#/components/schemas/NodeAccessRules'}, description: The nodes that have confirmed the change.}
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}
        etag: {type: string, description: 'The ETag of the rules after the change.', x-go-type-skip-optional-pointer: true}

    PendingNodes:
      type: array
      description: Nodes that have not confirmed the change. They apply it as soon as they receive it from the cluster.
      items: {type: string}

    AccessRuleVersion:
      type: object
      required: [version, time, by, comment, rules, files]
      properties:
        version: {type: integer}
        time: {type: string, format: date-time}
        at: {type: string, format: date-time, description: 'The same as `time`, under the name that events and messages use.'}
        by: {type: string, description: Who made the change.}
        comment: {type: string}
        rules: {type: integer, description: Number of rules.}
        files: {type: boolean, description: 'Whether this version returned the nodes to their own ACL files. It then has no text.'}
        text: {type: string, description: Only in the response of `get_access_rule_version`., x-go-type-skip-optional-pointer: true}
      example: {version: 2, time: '2026-03-02T09:30:00Z', by: ann, comment: Each device gets its own topics., rules: 2, files: false}

    AccessRuleVersions:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/AccessRuleVersion'}}

    AccessDryRunRequest:
      type: object
      description: Give one of `text`, `version`, `user`, `all_clients` and `groups`. Only `groups` can have a `cleanup`.
      additionalProperties: false
      properties:
        text: {type: string, description: The rules to try.}
        user: {$ref: '#/components/schemas/UserAccess'}
        all_clients: {$ref: '#/components/schemas/CommonAccess'}
        groups: {type: array, items: {$ref: '#/components/schemas/GroupChange'}, description: The changes of groups to try., x-go-type-skip-optional-pointer: true}
        cleanup: {$ref: '#/components/schemas/SaleCleanup'}
        version: {type: integer, minimum: 0, description: 'A stored version to try, or 0 for each node''s own ACL file.'}
        limit: {type: integer, minimum: 1, maximum: 10000, default: 100, description: Maximum number of items.}
      example: {text: "{deny, all}.\n"}

    AccessLoss:
      type: object
      required: [node, client_id, connected, action, topic, rule, certain]
      properties:
        node: {type: string}
        client_id: {type: string}
        username: {type: string, x-go-type-skip-optional-pointer: true}
        connected: {type: boolean}
        action: {type: string, enum: [subscribe, publish, will], x-enum-varnames: [LossSubscribe, LossPublish, LossWill]}
        topic: {type: string, description: The subscription or the topic.}
        rule: {type: string, description: 'The rule that denies it. Empty if no rule matches and `mqtt.acl_nomatch`, which may be `auto`, denies it.'}
        certain: {type: boolean, description: 'False if the client may keep its access, because the result depends on an external backend or on the next login of an offline client.'}
        withheld: {type: array, items: {type: string}, description: Filters for the first topics that the subscription would lose. Absent if it would be suspended., x-go-type-skip-optional-pointer: true}
        queued: {type: integer, description: 'For a subscription, the number of all undelivered messages of its client. Absent if there are none.', x-go-type-skip-optional-pointer: true}

    AccessDryRun:
      type: object
      required: [sessions, clients, subscriptions, topics, items, rules, warnings, unchecked_nodes]
      properties:
        sessions: {type: integer, description: Number of sessions that were checked.}
        clients: {type: integer, description: Number of clients that would lose access.}
        subscriptions: {type: integer, description: Number of subscriptions that would be suspended.}
        narrowed: {type: integer, description: Number of further subscriptions that would lose some of their topics. Absent if there are none., x-go-type-skip-optional-pointer: true}
        queued: {type: integer, description: 'Number of undelivered messages of the clients with such subscriptions, which is the most that would be dropped. Absent if there are none.', x-go-type-skip-optional-pointer: true}
        topics: {type: integer, description: Number of wills and recently used topics that would be denied for publishing.}
        items: {type: array, items: {$ref: '#/components/schemas/AccessLoss'}, description: 'The first `limit` losses, sorted by client ID.'}
        rules: {type: integer, description: Number of rules that were tried; 0 for the nodes' files.}
        warnings: {type: array, items: {type: string}}
        unchecked_nodes: {type: array, items: {type: string}, description: Nodes that did not respond. Their clients are missing from the result.}
        cleanup: {$ref: '#/components/schemas/SaleCleanupResult'}
        retained_left: {type: integer, description: 'Number of retained messages that would stay below the topics of the moved rules, counted up to 10,000. Absent if there are none.', x-go-type-skip-optional-pointer: true}
      example:
        sessions: 120
        clients: 1
        subscriptions: 1
        topics: 0
        items: [{node: lacewing@10.0.0.2, client_id: pump1, username: pump1, connected: true, action: subscribe, topic: 'dev/#', rule: 'line 2: {deny, all}', certain: true}]
        rules: 2
        warnings: []
        unchecked_nodes: []

    NewBan:
      type: object
      required: [type, value]
      x-strict: true
      x-read-as: ActiveBan
      properties:
        type: {type: string, enum: [client_id, username, ip_address], x-enum-varnames: [BanByClientID, BanByUsername, BanByIPAddress]}
        value: {type: string, minLength: 1}
        reason: {type: string, x-go-type-skip-optional-pointer: true}
        description: {type: string, x-go-type-skip-optional-pointer: true}
        until: {type: string, format: date-time, description: 'When the ban expires, which must be in the future. By default it never expires.'}
        by: {type: string, description: 'The author to record. By default, and always for the role `provisioner`, it is the caller.', x-go-type-skip-optional-pointer: true}
        disconnect: {type: boolean, description: 'Whether all nodes disconnect the matching clients. If it is absent, they do.'}
      example: {type: username, value: pump1, reason: stolen, disconnect: true}

    BanType:
      type: string
      enum: [client_id, username, ip_address]
      x-go-type: string

    ActiveBan:
      type: object
      required: [type, value, reason, description, by, disconnect]
      properties:
        type: {$ref: '#/components/schemas/BanType'}
        value: {type: string}
        reason: {type: string}
        description: {type: string}
        by: {type: string, description: Who created the ban.}
        at: {type: string, format: date-time, description: When the ban was created. Absent if that is unknown.}
        until: {type: string, format: date-time, description: Absent if the ban never expires.}
        disconnect: {type: boolean, description: Whether the ban also applied to connected clients.}

    Bans:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/ActiveBan'}}
        total: {type: integer, description: Number of matching bans on all pages.}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}

    BanApplied:
      type: object
      required: [pending_nodes]
      properties:
        kept_longer: {type: boolean, description: 'A ban that lasts longer exists, and keeps its expiry and its reason.', x-go-type-skip-optional-pointer: true}
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}

    DeviceUserKind:
      type: string
      description: 'What a password belongs to: a username (plugin `auth_username`) or a client ID (plugin `auth_clientid`).'
      enum: [username, client_id]
      x-enum-varnames: [DeviceUsersByUsername, DeviceUsersByClientID]
      default: username

    DeviceUser:
      type: object
      required: [name, algorithm]
      properties:
        name: {type: string}
        algorithm: {type: string, description: 'How the password is hashed, such as `sha256` or `bcrypt`.'}
        superuser: {type: boolean, description: Whether the user bypasses all access rules., x-go-type-skip-optional-pointer: true}
        connected: {type: boolean, description: 'Whether a client with this name is connected. It needs the parameter `state`.'}
        file: {type: string, description: 'The password file of mosquitto that defines the user, which is then read-only. Absent for a stored user.', x-go-type-skip-optional-pointer: true}
        hides_stored_user: {type: boolean, description: Whether a stored user has the name of this user of a file. A deletion removes only the stored user., x-go-type-skip-optional-pointer: true}

    DeviceUsers:
      type: object
      required: [items, total, plugin_loaded]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/DeviceUser'}}
        total: {type: integer, description: Number of users that match.}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}
        plugin_loaded: {type: boolean, description: Whether the responding node checks logins against these users.}
        file: {type: string, description: 'The password file of the responding node, if it runs a `mosquitto.conf` that has one.', x-go-type-skip-optional-pointer: true}
      example: {items: [{name: pump1, algorithm: sha256}], total: 1, plugin_loaded: true}

    DeviceUserNames:
      type: object
      required: [names]
      x-strict: true
      properties:
        names: {type: array, minItems: 1, maxItems: 10000, items: {type: string, minLength: 1}, description: Usernames or client IDs.}
        end_sessions:
          type: boolean
          description: >-
            Also end the sessions whose last login was one of these users, whatever their client IDs, and publish none of their wills.
            This includes users that were deleted earlier.
          x-go-type-skip-optional-pointer: true
        dry_run: {type: boolean, description: 'Change nothing, and only count what would be deleted.', x-go-type-skip-optional-pointer: true}

    DeviceUsersDeleted:
      type: object
      required: [deleted, pending_nodes]
      properties:
        deleted: {type: integer, description: How many of the users existed when the request arrived.}
        sessions: {type: integer, description: 'With `end_sessions`, the number of persistent sessions that were ended.'}
        messages: {type: integer, description: 'With `end_sessions`, the number of messages that were queued or in flight for those sessions.'}
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}

    DeviceUserPassword:
      type: object
      required: [name, password]
      x-strict: true
      x-read-as: DeviceUser
      properties:
        name: {type: string, minLength: 1}
        password: {type: string, minLength: 1, format: password}
        superuser: {type: boolean, description: 'Whether the user bypasses all access rules. If it is absent, an existing user keeps its flag.'}
        disconnect: {type: boolean, description: 'Whether a new password, or the loss of the superuser flag, disconnects the clients of an existing user. So does the stored password, if it was stored without that. If it is absent, it does.'}
      example: {name: pump1, password: correct-horse}

    DeviceUserSuperuser:
      type: object
      required: [name, superuser]
      x-strict: true
      x-read-as: DeviceUser
      properties:
        name: {type: string, minLength: 1}
        superuser: {type: boolean}
        disconnect: {type: boolean, description: 'Whether the loss of the flag disconnects the clients of the user. If it is absent, it does.'}
      example: {name: backend, superuser: true}

    ListRule:
      type: object
      required: [permission, action, topic]
      additionalProperties: false
      properties:
        permission: {type: string, enum: [allow, deny], x-go-type: string}
        action:
          type: string
          enum: [publish, subscribe, all, publish_no_retain, all_no_retain]
          x-go-type: string
          description: The last two are only for allow rules, which then do not match messages and wills that have the retain flag.
        topic: {type: string, description: 'A topic filter, which may have placeholders such as `${username}`. After `eq `, it is compared as text.'}

    ListRules:
      type: array
      description: At most 100 rules. The first matching rule decides.
      items: {$ref: '#/components/schemas/ListRule'}

    UserAccess:
      type: object
      required: [username, rules]
      x-strict: true
      properties:
        username: {type: string, minLength: 1}
        rules: {$ref: '#/components/schemas/ListRules'}
        confined:
          type: boolean
          description: >-
            The list has lost its allow rules, but `mqtt.acl_nomatch = auto` still denies its user what no rule allows. A request can
            set it, and a new user starts with it once any user has been confined. Only `unconfine` of `delete_user_access` clears it. Such a list has no `etag` if it is empty.
          x-go-type-skip-optional-pointer: true
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`. It is ignored in a request body.', x-go-type-skip-optional-pointer: true}
      example: {username: pump1, rules: [{permission: allow, action: all, topic: 'dev/${username}/#'}]}

    CommonAccess:
      type: object
      required: [rules]
      x-strict: true
      properties:
        rules: {$ref: '#/components/schemas/ListRules'}
        confined: {type: boolean, description: 'The list has lost its allow rules, but `mqtt.acl_nomatch = auto` still denies every client what no rule allows. It is ignored in a request body.', x-go-type-skip-optional-pointer: true}
        unconfine: {type: boolean, description: 'In a request, ends the state `confined`.', x-go-type-skip-optional-pointer: true}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`. It is ignored in a request body.', x-go-type-skip-optional-pointer: true}

    UserAccessPage:
      type: object
      required: [items, total, enabled]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/UserAccess'}}
        total: {type: integer, description: Number of lists that match.}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}
        enabled: {type: boolean, description: Whether the responding node applies the lists (`mqtt.user_acl`).}

    UserAccessChange:
      type: object
      required: [items]
      x-strict: true
      x-read-as: UserAccessPage
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/UserAccess'}}

    UserAccessApplied:
      type: object
      required: [pending_nodes, warnings]
      properties:
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}
        warnings: {type: array, items: {type: string}}
        etag: {type: string, description: 'The ETag of the list after the change, if the request has stored exactly one list.', x-go-type-skip-optional-pointer: true}

    AccessGroup:
      type: object
      required: [name, rules, members]
      properties:
        name: {type: string}
        rules: {$ref: '#/components/schemas/ListRules'}
        members: {type: integer, description: Number of memberships that have not expired.}

    AccessGroups:
      type: object
      required: [items, total, enabled]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/AccessGroup'}}
        total: {type: integer, description: Number of groups that match.}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}
        enabled: {type: boolean, description: Whether the responding node applies lists and groups (`mqtt.user_acl`).}

    GroupMember:
      type: object
      required: [username]
      additionalProperties: false
      properties:
        username: {type: string, minLength: 1, description: 'Any verified username, whichever plugin checks it. It needs no device user. It cannot have control characters, or spaces at its ends.'}
        until: {type: string, format: date-time, description: 'When the membership expires, which must be in the future. It is rounded down to a second. By default the membership never expires.'}

    GroupChange:
      type: object
      description: >-
        The change of one group, which must exist unless `rules` is given. The fields apply in the order `rules`, `remove_rules`,
        `add_rules`. A group has at most 100 rules, which must all be allow rules. A user has at most 1,000 groups.
      required: [name]
      additionalProperties: false
      properties:
        name: {type: string, minLength: 1, maxLength: 256}
        rules: {type: array, items: {$ref: '#/components/schemas/ListRule'}, description: 'Creates the group, or replaces its rules and keeps its members.'}
        remove_rules: {type: array, items: {$ref: '#/components/schemas/ListRule'}, description: The group must have exactly these rules., x-go-type-skip-optional-pointer: true}
        add_rules: {type: array, items: {$ref: '#/components/schemas/ListRule'}, description: A rule that the group already has is skipped., x-go-type-skip-optional-pointer: true}
        remove_members: {type: array, items: {type: string, minLength: 1}, description: Usernames. A user that is not a member causes a warning., x-go-type-skip-optional-pointer: true}
        add_members: {type: array, items: {$ref: '#/components/schemas/GroupMember'}, description: 'An existing member gets the new `until`, or loses its `until` if there is none.', x-go-type-skip-optional-pointer: true}
        delete: {type: boolean, description: Deletes the group with its memberships. It excludes the other changes., x-go-type-skip-optional-pointer: true}

    GroupChanges:
      type: object
      required: [items]
      additionalProperties: false
      properties:
        items: {type: array, minItems: 1, items: {$ref: '#/components/schemas/GroupChange'}}
        cleanup: {$ref: '#/components/schemas/SaleCleanup'}
      example:
        items:
          - {name: customer-ann, rules: [{permission: allow, action: subscribe, topic: hp/sn1/state}], add_members: [{username: ann}]}

    SaleCleanup:
      type: object
      description: >-
        What to delete after the groups have changed. The sessions end first, and their wills are discarded. To repeat only the
        deletion, send it again with `before`, and with an item that has only the name of the buyer's group.
      additionalProperties: false
      properties:
        device_users: {type: array, maxItems: 10000, items: {type: string, minLength: 1}, description: The usernames whose sessions end., x-go-type-skip-optional-pointer: true}
        retained:
          type: array
          maxItems: 10000
          items: {type: string, minLength: 1}
          description: >-
            The filters whose retained messages are deleted. A tenant's topic begins with `$tenant/NAME/`. For a provisioner, a rule that
            the request moves must cover each filter, or with `before`, a rule of a group that it names.
          x-go-type-skip-optional-pointer: true
        before: {type: string, format: date-time, description: 'The `changed_at` of the sale. Sessions and retained messages from after that time are spared.'}

    SaleCleanupResult:
      type: object
      required: [sessions, messages, retained]
      properties:
        sessions: {type: integer, description: Number of persistent sessions.}
        messages: {type: integer, description: Number of messages that were queued or in flight for those sessions.}
        retained: {type: integer, description: Number of retained messages.}
        unfinished_nodes: {type: array, items: {type: string}, description: 'The nodes that may still have such data, so that the deletion has to be repeated. Absent if it is complete.', x-go-type-skip-optional-pointer: true}

    GroupsApplied:
      type: object
      required: [pending_nodes, warnings]
      properties:
        cleanup: {$ref: '#/components/schemas/SaleCleanupResult'}
        retained_left: {type: integer, description: 'Number of retained messages that stay below the topics of the moved rules, counted up to 10,000. Absent if there are none.', x-go-type-skip-optional-pointer: true}
        retained_filters: {type: array, items: {type: string}, description: 'The full filters of the moved rules that have those messages, for a later deletion.', x-go-type-skip-optional-pointer: true}
        changed_at: {type: string, format: date-time, description: 'The `before` for a later deletion. Present only with `cleanup` or `retained_left`.'}
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}
        warnings: {type: array, items: {type: string}}

    GroupMembership:
      type: object
      required: [group, username]
      properties:
        group: {type: string}
        username: {type: string}
        until: {type: string, format: date-time, description: When the membership expires. Absent if it never does.}

    GroupMemberships:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/GroupMembership'}}
        total: {type: integer, description: Number of memberships that match.}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}

    TopicGrant:
      type: object
      required: [action, source, rule]
      properties:
        action: {type: string, enum: [publish, subscribe], x-go-type: string}
        source:
          type: string
          enum: [list, group, all_clients, rules, nomatch]
          x-go-type: string
          description: "The list of a user, a group, the list for all clients, the cluster's rules or the ACL file, or `mqtt.acl_nomatch`."
        username: {type: string, description: 'The user that has the list, a member of the group, or the only user to whom a common rule gives the topic. Absent in the row of the group itself.', x-go-type-skip-optional-pointer: true}
        group: {type: string, x-go-type-skip-optional-pointer: true}
        until: {type: string, format: date-time, description: When the membership expires.}
        rule: {type: string}

    TopicGrants:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/TopicGrant'}}
        total: {type: integer, description: 'Number of grants on all pages, as counted for the first one.'}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}

    NewMessage:
      type: object
      required: [topic]
      additionalProperties: false
      properties:
        topic: {type: string, minLength: 1}
        payload: {type: string, x-go-type-skip-optional-pointer: true}
        base64: {type: boolean, description: Whether `payload` is in base64., x-go-type-skip-optional-pointer: true}
        qos: {type: integer, minimum: 0, maximum: 2, x-go-type-skip-optional-pointer: true}
        retain: {type: boolean, x-go-type-skip-optional-pointer: true}
        from: {type: string, maxLength: 256, description: 'The client ID to show as the publisher. The default is `http`. For an API key with topics, it is always the ID of the key.', x-go-type-skip-optional-pointer: true}
        properties: {$ref: '#/components/schemas/MessageProperties'}
        raw_properties: {$ref: '#/components/schemas/StreamMessageProperties'}
      example: {topic: cmd/pump1, payload: stop, qos: 1, properties: {response_topic: replies/42, message_expiry_interval: 60}}

    NewMessages:
      type: object
      required: [messages]
      additionalProperties: false
      properties:
        messages: {type: array, minItems: 1, maxItems: 1000, items: {$ref: '#/components/schemas/NewMessage'}}

    PublishResults:
      type: object
      required: [items, failed]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/PublishResult'}}
        failed: {type: integer, description: Number of results that have `error`.}

    PublishResult:
      type: object
      required: [matched]
      properties:
        matched: {type: boolean, description: Whether a subscription on any node matches the topic.}
        error: {$ref: '#/components/schemas/Failure'}

    NewRequest:
      type: object
      description: >-
        A command. Topics are the names on the broker, which include the prefix of a tenant or a mountpoint. The node sets the
        properties `correlation_data` and `message_expiry_interval`. It sets `response_topic` to `reply_topic`, unless the request
        has one, which a device behind a listener's mountpoint needs.
      required: [topic, reply_topic]
      additionalProperties: false
      properties:
        topic: {type: string, minLength: 1}
        payload: {type: string, x-go-type-skip-optional-pointer: true}
        base64: {type: boolean, description: Whether `payload` is in base64., x-go-type-skip-optional-pointer: true}
        qos:
          type: integer
          minimum: 0
          maximum: 2
          description: >-
            The default is 0, with which the node never sends a command twice or after `timeout`. With 1 or 2, a command that was
            written to a broken connection is sent again when the device returns, even after `timeout`.
          x-go-type-skip-optional-pointer: true
        from: {type: string, maxLength: 256, description: 'The client ID to show as the publisher, as in `NewMessage`.', x-go-type-skip-optional-pointer: true}
        properties: {$ref: '#/components/schemas/MessageProperties'}
        raw_properties: {$ref: '#/components/schemas/StreamMessageProperties'}
        reply_topic: {type: string, minLength: 1, maxLength: 4096, description: The topic on which the device replies. Any client that may publish there can reply.}
        reply_filter:
          type: string
          maxLength: 4096
          description: >-
            A filter without `#` that matches the reply topics of all devices, such as `cp/+/up/reply`. Requests with the same
            filter share one subscription. Without it, the first request to each reply topic waits until all nodes have a new one.
          x-go-type-skip-optional-pointer: true
        reply_contains:
          type: string
          maxLength: 256
          description: >-
            Text that a reply without Correlation Data must contain, such as a UUID from the command. Without it, the first such
            message on `reply_topic` is taken as the reply, even if it answers another command.
          x-go-type-skip-optional-pointer: true
        timeout: {type: integer, minimum: 1, maximum: 60, description: 'How long to wait for the reply, in seconds. The default is 10.', x-go-type-skip-optional-pointer: true}

    Reply:
      type: object
      required: [payload, from]
      properties:
        payload: {type: string, format: byte, description: The complete payload in Base64.}
        from: {type: string, description: Client ID of the publisher.}
        properties: {$ref: '#/components/schemas/StreamMessageProperties'}

    RetainedMessages:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/RetainedMessage'}}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}

    RetainedMessage:
      type: object
      required: [topic, payload, size, qos, at]
      properties:
        topic: {type: string}
        payload: {type: string, format: byte, description: The payload in Base64. It is truncated if it is shorter than `size`.}
        size: {type: integer, description: 'Size of the complete payload, in bytes.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        from: {type: string, description: Client ID of the publisher., x-go-type-skip-optional-pointer: true}
        at: {type: string, format: date-time, description: When the message was accepted.}
        properties: {$ref: '#/components/schemas/StreamMessageProperties'}

    RetainedDeleted:
      type: object
      required: [deleted]
      properties:
        deleted: {type: integer, description: Number of deleted messages.}

    NewSubscriptions:
      type: object
      required: [subscriptions]
      additionalProperties: false
      properties:
        subscriptions: {type: array, minItems: 1, maxItems: 1000, items: {$ref: '#/components/schemas/NewSubscription'}}

    NewSubscription:
      type: object
      required: [filter]
      additionalProperties: false
      properties:
        filter: {type: string, minLength: 1}
        qos: {type: integer, minimum: 0, maximum: 2, x-go-type-skip-optional-pointer: true}
        no_local: {type: boolean, x-go-type-skip-optional-pointer: true}
        retain_as_published: {type: boolean, x-go-type-skip-optional-pointer: true}
        retain_handling: {type: integer, minimum: 0, maximum: 2, description: '0 sends the retained messages, 1 sends them only to a new subscription, and 2 never sends them.', x-go-type-skip-optional-pointer: true}

    LoginTest:
      type: object
      required: [client_id]
      properties:
        client_id: {type: string}
        username: {type: string, description: Omit it to test a client that has no username.}
        password: {type: string, format: password, description: 'Omit it to test a client that has no password. If that login is refused, the topic is still tested for the username.'}
        topic: {type: string, description: A topic or filter to check against the access rules.}
        address: {type: string, description: "The client's IP address, for rules that depend on it. The default is 127.0.0.1."}
        listener: {type: string, description: 'The listener that the client uses. The default is one with the zone `external` and no other settings.', example: 'mqtt:tcp external'}

    LoginTested:
      type: object
      required: [allowed, superuser, login]
      properties:
        allowed: {type: boolean, description: Whether the client may connect.}
        superuser: {type: boolean, description: Whether the client bypasses the access rules.}
        login: {type: array, items: {$ref: '#/components/schemas/AccessAnswer'}}
        publish: {$ref: '#/components/schemas/TopicTested'}
        subscribe: {$ref: '#/components/schemas/TopicTested'}

    TopicTested:
      type: object
      required: [allowed, answers]
      properties:
        allowed: {type: boolean}
        depends_on: {type: string, description: 'Present if the result is unknown, and names what decides it. `allowed` is then false.'}
        parts: {type: array, items: {type: string}, description: Filters for the only topics that an allowed subscription would receive. Present only for a filter that `acl_wide_filters` grants., x-go-type-skip-optional-pointer: true}
        withheld: {type: array, items: {type: string}, description: Filters for the first topics that an allowed subscription would not receive., x-go-type-skip-optional-pointer: true}
        answers: {type: array, items: {$ref: '#/components/schemas/AccessAnswer'}}

    AccessAnswer:
      type: object
      required: [by, answer, milliseconds]
      properties:
        by: {type: string, description: 'The source of the decision: a plugin, the ACL file, the rules in a token, or the fallback setting.'}
        answer: {type: string, enum: [allow, deny, ignore], x-enum-varnames: [AnswerAllow, AnswerDeny, AnswerIgnore]}
        why: {type: string}
        milliseconds: {type: number}

    MessageProperties:
      type: object
      description: 'MQTT 5 properties as text. For binary correlation data or repeated user properties, use `raw_properties` instead.'
      additionalProperties: false
      properties:
        content_type: {type: string, x-go-type-skip-optional-pointer: true}
        correlation_data: {type: string, x-go-type-skip-optional-pointer: true}
        message_expiry_interval: {type: integer, format: int64, minimum: 0, maximum: 4294967295, description: In seconds.}
        payload_format_indicator: {type: integer, minimum: 0, maximum: 1, description: 1 means that the payload is UTF-8 text.}
        response_topic: {type: string, x-go-type-skip-optional-pointer: true}
        user_properties: {type: object, additionalProperties: {type: string}, x-go-type-skip-optional-pointer: true}

    Published:
      type: object
      required: [matched]
      properties:
        matched: {type: boolean, description: Whether a subscription on any node matches the topic.}

    DeviceUserImport:
      type: object
      required: [id, node, state, total, skipped, replacing, hashed, stored, warnings]
      properties:
        id: {type: string, description: Empty for a dry run.}
        node: {type: string, description: The node that runs the import.}
        state:
          type: string
          enum: [checked, hashing, storing, done, failed, canceled]
          x-enum-varnames: [UserImportChecked, UserImportHashing, UserImportStoring, UserImportDone, UserImportFailed, UserImportCanceled]
        total: {type: integer, description: 'Number of users to store, without the skipped ones.'}
        skipped: {type: integer, description: Number of existing users that stay unchanged.}
        replacing: {type: integer, description: How many of `total` replace an existing user.}
        hashed: {type: integer, description: How many of `total` have their password hash.}
        stored: {type: integer, description: How many of `total` are stored.}
        warnings: {type: array, items: {type: string}}
        error: {type: string, description: Why the import failed., x-go-type-skip-optional-pointer: true}
        pending_nodes: {type: array, items: {type: string}, description: The nodes that had not confirmed the users when the import ended., x-go-type-skip-optional-pointer: true}
      example: {id: 6TDWJ3KQ2M, node: lacewing@10.0.0.1, state: hashing, total: 100000, skipped: 0, replacing: 0, hashed: 41200, stored: 0, warnings: []}

    DeviceUserImports:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/DeviceUserImport'}}

    DeviceUserFileError:
      type: object
      required: [line, message]
      properties:
        line: {type: integer}
        message: {type: string}

    DeviceUserFileErrors:
      type: object
      required: [code, message, total, errors]
      properties:
        code: {$ref: '#/components/schemas/ErrorCode'}
        message: {type: string}
        total: {type: integer, description: Number of errors.}
        errors: {type: array, items: {$ref: '#/components/schemas/DeviceUserFileError'}, description: 'The first 1,000 errors.'}
      example: {code: invalid_file, message: 'the file has 1 error; nothing was imported', total: 1, errors: [{line: 7, message: the password is empty}]}

    Override:
      type: object
      required: [key, node, value, scope, file_value, file_source, conflict]
      properties:
        key: {type: string}
        node: {type: string}
        value: {type: string, description: The value in effect.}
        scope: {type: string, description: 'How the value was set: `cluster` for all nodes, `node` for this node, or `plugin` with the whole configuration of a plugin on this node.'}
        file_value: {type: string, description: The value that applies without runtime changes.}
        file_source: {type: string, description: 'Where `file_value` is set, such as a file and line or an environment variable. Empty for a default.'}
        conflict: {type: boolean, description: 'Whether the file, the environment or a flag sets a different value.'}
        inherited: {type: boolean, description: 'True if no command has set the value, and the node took it from the members when it joined.', x-go-type-skip-optional-pointer: true}
        imported: {type: boolean, description: 'True if `lacewing migrate` has stored the value. `DELETE /overrides` removes it.', x-go-type-skip-optional-pointer: true}
      example: {key: mqtt.allow_anonymous, node: lacewing@10.0.0.1, value: 'true', scope: cluster, file_value: 'false', file_source: '/etc/lacewing/lacewing.conf:3', conflict: true}

    Overrides:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Override'}}
        cluster: {type: array, items: {$ref: '#/components/schemas/ClusterValue'}, description: 'The values that are stored for all nodes, sorted by key, even if every node has its own.'}

    ClusterValue:
      type: object
      required: [key, value]
      properties:
        key: {type: string}
        value: {type: string}
        moved: {type: boolean, description: 'True for an address that only moves a listener of the nodes'' files, and opens nothing without them.', x-go-type-skip-optional-pointer: true}

    NodeValue:
      type: object
      required: [node, value, source]
      properties:
        node: {type: string}
        value: {type: string}
        source: {type: string, description: 'Where the value is set. Empty for a default.'}

    OverridesChange:
      type: object
      x-strict: true
      properties:
        node: {type: string, description: 'Change only this node. The default is all nodes, including those that join later.', x-go-type-skip-optional-pointer: true}
        set: {type: object, maxProperties: 1000, additionalProperties: {type: string}, description: 'New values by key, in the syntax of the configuration file. A masked secret keeps its value.', x-go-type-skip-optional-pointer: true}
        unset: {type: array, maxItems: 1000, items: {type: string}, description: Keys that follow the configuration file again., x-go-type-skip-optional-pointer: true}
        moved: {type: array, maxItems: 1000, items: {type: string}, description: 'The listeners in `set` whose addresses only move them. The change fails if the nodes'' files do not define them.', x-go-type-skip-optional-pointer: true}
        declared: {type: array, maxItems: 1000, items: {type: string}, description: 'Zones and listeners, such as `zone.plant`, that `set` may name although they do not exist.', x-go-type-skip-optional-pointer: true}
        keep_exceptions: {type: boolean, description: 'Skip the values that the cluster already has, so that single nodes keep their own values of those keys.', x-go-type-skip-optional-pointer: true}
        drop_samples: {type: boolean, description: 'Turn off the sample queries and requests of a plugin that is not loaded, as the same keys would in a file.', x-go-type-skip-optional-pointer: true}
        force: {type: boolean, description: 'Change a plugin even if its server then rejects the broker''s login, or a stored secret goes to another server.', x-go-type-skip-optional-pointer: true}
        dry_run: {type: boolean, description: 'Only check the values, the listeners and the logins of plugins.', x-go-type-skip-optional-pointer: true}

    OverridesChanged:
      type: object
      required: [pending_nodes]
      properties:
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}
        disconnected_clients: {type: integer, description: 'The number of clients that changed listeners have disconnected, or would disconnect in a dry run. Absent if there are none.', x-go-type-skip-optional-pointer: true}

    OverrideUnset:
      type: object
      required: [values, pending_nodes]
      properties:
        values: {type: array, items: {$ref: '#/components/schemas/NodeValue'}, description: The key's value on each node after the change. Empty for a plugin.}
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}

    PluginLoaded:
      type: object
      required: [loaded]
      additionalProperties: false
      properties:
        loaded: {type: boolean}
        node: {type: string, description: Change only this node. The default is all nodes., x-go-type-skip-optional-pointer: true}
        force: {type: boolean, description: Load the plugin even if its server rejects the broker's login., x-go-type-skip-optional-pointer: true}
      example: {loaded: true}

    PluginLoadedApplied:
      type: object
      required: [nodes, pending_nodes]
      properties:
        nodes: {type: array, items: {type: string}, description: The nodes that are now in the requested state.}
        pending_nodes: {$ref: '#/components/schemas/PendingNodes'}

    ConnectorKind:
      type: string
      description: The kind `rule` is only for dead letters. Lists of connectors do not have it.
      enum: [bridge, web_hook, sink, rule]
      x-enum-varnames: [KindBridge, KindWebHook, KindSink, KindRule]

    ConnectorState:
      type: string
      description: >-
        `away`: the connector is failing, because the remote system is unreachable or accepts no messages. `standby`: another node runs the
        bridge and receives this node's messages for it. `removed`: the connector is no longer configured but still has
        queued messages.
      enum: [running, connecting, away, stopped, standby, removed]
      x-enum-varnames: [ConnectorRunning, ConnectorConnecting, ConnectorAway, ConnectorStopped, ConnectorStandby, ConnectorRemoved]

    SiteState:
      type: string
      description: >-
        A site is `silent` if its report is older than two of its intervals plus 30 seconds, `broken` if a newer report cannot be read, and
        `behind` if its oldest queued message has waited for five minutes.
      enum: [ok, behind, silent, broken]
      x-enum-varnames: [SiteOK, SiteBehind, SiteSilent, SiteBroken]

    Sites:
      type: object
      required: [items, total, report_topic, retainer, totals]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Site'}}
        total: {type: integer, description: Number of matching sites on all pages.}
        next: {type: string, description: The cursor of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}
        report_topic: {type: string, description: 'The value of `sites.report_topic`. If it is empty, there are no sites.'}
        retainer: {type: boolean, description: 'Whether the node stores retained messages. If it does not, no new report reaches the list.'}
        totals: {$ref: '#/components/schemas/SiteTotals'}

    SiteTotals:
      type: object
      description: 'The totals of all sites, whatever the request selects.'
      required: [ok, behind, silent, broken, ignored, queue, queue_age]
      properties:
        ok: {type: integer}
        behind: {type: integer}
        silent: {type: integer}
        broken: {type: integer}
        ignored: {type: integer, description: 'Reports that are not listed, because a part of the name is empty or the name has more than 256 bytes.'}
        queue: {type: integer, format: int64, description: Messages that are queued at the sites that are `ok` or `behind`.}
        queue_age: {type: integer, format: int64, description: 'Age of the oldest of those messages when it was reported, in seconds.'}

    Site:
      type: object
      required: [name, topic, state, reported_at, report_age]
      properties:
        name: {type: string, description: 'The levels of the topic that the wildcards of `sites.report_topic` match, joined by slashes.'}
        topic: {type: string}
        state: {$ref: '#/components/schemas/SiteState'}
        reported_at: {type: string, format: date-time, description: 'When the report arrived, by the clock of the hub.'}
        report_age: {type: integer, format: int64, description: Seconds since then.}
        report: {$ref: '#/components/schemas/SiteReport'}
        error: {type: string, description: 'Why the report cannot be read. If it is present, `report` is absent.'}
        client_id: {type: string, description: 'The client that has published the report. Absent if an API call, a rule or a bridge of the hub has.'}
        online: {type: boolean, description: 'Whether that client is connected. Absent if there is no such client, or if a node that may have it has not responded.'}
        last_seen: {type: string, format: date-time, description: 'When the client disconnected, or `reported_at` if the hub knows no later time. Absent while it is online.'}
        node: {type: string, description: The node that has the client's session.}
        commands: {type: integer, description: Messages for the site that are queued at the hub or not yet acknowledged. Absent if no session was found.}
        commands_age: {type: integer, format: int64, description: 'Age of the oldest of them, in seconds.'}

    SiteReport:
      type: object
      description: 'What the site has stated at the time `reported_at`. If the site is `silent`, these values are out of date.'
      required: [interval, version, queue, queue_age, dropped, dead_letters, clock_offset, wrong_clock]
      properties:
        interval: {type: integer, format: int64, description: 'Seconds between two reports. A value above 3,600 counts as 3,600.'}
        version: {type: string}
        queue: {type: integer, format: int64, description: Messages for the hub that are queued at the site or not yet acknowledged.}
        queue_age: {type: integer, format: int64, description: 'Age of the oldest of them, in seconds.'}
        dropped: {type: integer, format: int64, description: Messages that the bridge has dropped since the site started.}
        dead_letters: {type: integer, format: int64, description: Dead letters of the bridge.}
        alert: {type: string, description: 'The kind of the site''s worst alert, or the name of its alarm. Absent if it has none.'}
        alert_severity: {type: string, description: '`critical`, `warning` or `notice`.'}
        clock_offset: {type: integer, format: int64, description: 'The site''s clock minus `reported_at`, in seconds. The time of transmission lowers it.'}
        wrong_clock: {type: boolean, description: Whether that difference is a minute or more.}

    Connector:
      type: object
      required: [kind, name, node, state, queue, queue_bytes, sent, received, dropped, late, out, in, forwards, subscriptions]
      properties:
        kind: {$ref: '#/components/schemas/ConnectorKind'}
        name: {type: string}
        node: {type: string}
        state: {$ref: '#/components/schemas/ConnectorState'}
        blocked: {type: boolean, description: 'Whether the remote system rejects queued messages, which the action `skip` would move to the dead letters.'}
        address: {type: string, description: Absent if this node's configuration does not have the connector. A connected bridge with several addresses shows the one in use.}
        queue: {type: integer, description: Messages or events that are queued or not yet acknowledged.}
        queue_bytes: {type: integer, format: int64, description: 'Size of those messages or events, in bytes.'}
        oldest: {type: string, format: date-time, description: When the oldest queued message arrived.}
        sent: {type: integer, format: int64}
        ignored: {type: integer, format: int64, description: 'Rows that a database accepted without storing them, as with `ON CONFLICT DO NOTHING`. They are not part of `sent`. Absent if there are none.'}
        received: {type: integer, format: int64}
        dropped: {type: integer, format: int64, description: 'Messages that were lost, for example because the queue was full.'}
        dead_letters: {type: integer, description: Dead letters on this node. Absent for a node of an older release.}
        late: {type: integer, format: int64, description: Messages queued before the bridge moved to another node that were sent after newer ones.}
        out: {type: number, format: double, description: Messages sent per second.}
        in: {type: number, format: double, description: Messages received per second.}
        error: {type: string, description: 'The most recent error, which may have been resolved since.'}
        error_at: {type: string, format: date-time}
        proto_ver: {type: string, description: 'The protocol version that a bridge uses: `mqttv3`, `mqttv4` or `mqttv5`. With several addresses, it is the version of the latest one. Absent until a new bridge has chosen it.'}
        forwards: {type: array, items: {type: string}, description: Filters of the messages that a bridge forwards.}
        subscriptions: {type: array, items: {$ref: '#/components/schemas/BridgeSubscription'}}

    BridgeSubscription:
      type: object
      required: [topic, qos]
      properties:
        topic: {type: string, description: A filter that the bridge subscribes to on the remote broker.}
        qos: {type: integer}

    Connectors:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Connector'}}

    DeadLetter:
      type: object
      required: [id, node, at, received_at, reason, topic, qos, retain, payload, size]
      properties:
        id: {type: string, example: 5KQ2M7XWB3ZD4HTA}
        node: {type: string, description: The node that stores the dead letter.}
        at: {type: string, format: date-time, description: When the message became a dead letter.}
        received_at: {type: string, format: date-time, description: When the message was first queued. A retry does not change it.}
        reason: {type: string, example: 'the remote broker rejected the message: not authorized'}
        topic: {type: string, description: 'The local topic. It is empty for an event that has none.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        from: {type: string, description: Client ID of the publisher.}
        rule: {type: string, description: 'For a sink, the rule that produced the row.'}
        payload: {type: string, format: byte, description: "The message's payload, or the event or row as JSON. It is in Base64, and truncated to 64 KiB."}
        size: {type: integer, description: 'Size of the complete payload, in bytes.'}
        input: {type: string, format: byte, description: "For a sink, the first 1 KiB of the payload of the rule's input, in Base64."}
        destination: {type: string, description: 'The address for which the message was queued, without secrets. Absent if it is not recorded.', x-go-type-skip-optional-pointer: true}
        other_destination: {type: boolean, description: 'The connector has since been deleted, and created with another destination.', x-go-type-skip-optional-pointer: true}

    DeadLetters:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/DeadLetter'}}
        total: {type: integer, description: Number of dead letters on all nodes.}
        next: {type: string, description: The cursor of the next page. Absent on the last page.}

    DeadLetterSelection:
      type: object
      description: Either `ids` or `all` is required.
      properties:
        ids: {type: array, maxItems: 1000, items: {type: string, maxLength: 64}}
        all: {type: boolean}
        to_new_destination: {type: boolean, description: 'For a retry: also sends the dead letters with `other_destination`.', x-go-type-skip-optional-pointer: true}
      example: {ids: [5KQ2M7XWB3ZD4HTA]}

    DeadLetterRepair:
      type: object
      description: Either `ids` or `all` is required.
      x-strict: true
      properties:
        ids: {type: array, maxItems: 1000, items: {type: string, maxLength: 64}, x-go-type-skip-optional-pointer: true}
        all: {type: boolean, x-go-type-skip-optional-pointer: true}
        dry_run: {type: boolean, description: 'Reports what would happen, and changes nothing.', x-go-type-skip-optional-pointer: true}
        to_new_destination: {type: boolean, description: 'Also repairs the dead letters with `other_destination`.', x-go-type-skip-optional-pointer: true}
        cursor: {type: string, maxLength: 65536, description: The `next` of the previous response., x-go-type-skip-optional-pointer: true}
      example: {all: true, dry_run: true}

    DeadLetterRepairResult:
      type: object
      required: [repaired, rows, kept, reasons, items]
      properties:
        repaired: {type: integer, description: Number of dead letters that were replaced by new rows.}
        rows: {type: integer, description: Number of those rows.}
        kept: {type: integer, description: Number of dead letters that stay.}
        reasons: {type: array, items: {$ref: '#/components/schemas/DeadLetterRepairReason'}, description: 'Why they stay, the most frequent reason first.'}
        items: {type: array, items: {$ref: '#/components/schemas/DeadLetterOutcome'}, description: 'The first 20 repaired dead letters of each node, and the first 100 that stay.'}
        next: {type: string, description: The cursor of the next request. Absent if all selected dead letters have been examined., x-go-type-skip-optional-pointer: true}

    DeadLetterRepairReason:
      type: object
      required: [reason, count]
      properties:
        reason: {type: string, example: 'the rule selects nothing from the message'}
        count: {type: integer}

    DeadLetterOutcome:
      type: object
      required: [id, node, topic]
      properties:
        id: {type: string, example: 5KQ2M7XWB3ZD4HTA}
        node: {type: string}
        topic: {type: string}
        reason: {type: string, description: Why the dead letter stays. Absent if it is repaired., x-go-type-skip-optional-pointer: true}
        error: {type: string, description: 'The error of the rule or of the sink''s templates. Only admins get it.', x-go-type-skip-optional-pointer: true}
        rows: {type: array, items: {type: string}, description: 'The first 10 new rows as JSON, each truncated to 4 KiB. Only admins get them.', x-go-type-skip-optional-pointer: true}
        missing_fields: {type: array, items: {type: string}, description: 'The fields that the rule selects and the message lacks.', x-go-type-skip-optional-pointer: true}

    DeadLetterCount:
      type: object
      required: [count]
      properties:
        count: {type: integer, description: Number of dead letters that were retried or deleted.}

    BridgeSettings:
      type: object
      description: >-
        The bridge's configuration keys without the prefix `bridge.NAME.`. `address` is required. The password is returned as
        `******`. Sending that value back keeps the password, unless the address changes.
      maxProperties: 512
      additionalProperties: {type: string, maxLength: 16384}
      example: {address: 'hub.example.com:1883', proto_ver: mqttv5, forwards: 'sensors/#', subscription.1.topic: 'commands/#'}

    Bridge:
      type: object
      required: [name, source, settings]
      properties:
        name: {type: string}
        source:
          type: string
          description: >-
            Where the bridge is defined. `api`: by `create_bridge`. `file`: in a node's configuration file, environment or flags.
            `plugin`: in the plugin configuration that a node has stored.
          enum: [api, file, plugin]
          x-enum-varnames: [BridgeFromAPI, BridgeFromFile, BridgeFromPlugin]
        settings: {$ref: '#/components/schemas/BridgeSettings'}
        etag: {type: string, description: 'The ETag with its quotes, to send as `If-Match`.', x-go-type-skip-optional-pointer: true}

    Bridges:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Bridge'}}

    NewBridge:
      type: object
      required: [name, settings]
      x-read-as: Bridge
      properties:
        name: {type: string, pattern: '^[A-Za-z0-9_-]{1,64}$', description: 'Up to 64 letters, digits, underscores and hyphens. The name `test` is reserved.', example: hub}
        settings: {$ref: '#/components/schemas/BridgeSettings'}

    BridgeUpdate:
      type: object
      required: [settings]
      x-read-as: Bridge
      properties:
        settings: {$ref: '#/components/schemas/BridgeSettings'}

    BridgeTest:
      type: object
      required: [settings]
      x-read-as: Bridge
      properties:
        name: {type: string, description: An existing bridge whose password replaces a masked one.}
        settings: {$ref: '#/components/schemas/BridgeSettings'}

    BridgeTestResult:
      type: object
      required: [ok, notes]
      properties:
        ok: {type: boolean, description: The remote broker accepted the connection.}
        error: {type: string}
        notes: {type: array, items: {type: string}, description: The limits that the remote broker announced.}

    ConnectorVerb:
      type: string
      description: >-
        `stop` stops sending, but messages are still queued. `purge` discards the queued messages. `reset` undoes all
        earlier actions, so that the configuration applies. `skip` moves the messages that a remote MQTT broker keeps
        rejecting to the dead letters. For other sinks, it moves the first row on each node where the sink is stopped or
        fails. `end_session` stops a bridge, and ends its session at the remote broker; it fails if that broker cannot be
        reached. `detect_version` makes a bridge without a fixed `proto_ver` reconnect, and find its protocol version again.
        The last six actions are only for bridges.
      enum: [start, stop, purge, reset, skip, end_session, detect_version, add_forward, del_forward, add_subscription, del_subscription]
      x-enum-varnames: [ActionStart, ActionStop, ActionPurge, ActionReset, ActionSkip, ActionEndSession, ActionDetectVersion, ActionAddForward, ActionDelForward, ActionAddSubscription, ActionDelSubscription]

    ConnectorAction:
      type: object
      required: [action]
      properties:
        action: {$ref: '#/components/schemas/ConnectorVerb'}
        topic: {type: string, maxLength: 16384, description: The filter to add or delete.}
        qos: {type: integer, minimum: 0, maximum: 2, description: QoS of a subscription. The default is 1.}

    NewLock:
      type: object
      required: [name]
      additionalProperties: false
      properties:
        name: {type: string, pattern: '^[A-Za-z0-9_-]{1,64}$'}
        holder: {type: string, maxLength: 256, description: 'Tells others who holds the lock, such as a program and its host.', x-go-type-skip-optional-pointer: true}
        seconds: {type: integer, minimum: 1, maximum: 3600, default: 60, description: The length of the lease.}
      example: {name: apply, holder: deploy job 1412 on ci-3, seconds: 60}

    LockRenewal:
      type: object
      required: [id]
      x-strict: true
      x-read-as: Lock
      properties:
        id: {type: string, minLength: 1, description: The `id` from `take_lock`.}
        seconds: {type: integer, minimum: 1, maximum: 3600, default: 60, description: The length of the lease.}

    Lock:
      type: object
      required: [name, id, holder, by, since, expires]
      properties:
        name: {type: string}
        id: {type: string, description: Identifies this holding of the lock. It is needed to renew or release it.}
        holder: {type: string}
        by: {type: string, description: The admin user or API key that took the lock.}
        since: {type: string, format: date-time}
        expires: {type: string, format: date-time}
      example: {name: apply, id: 6TDWJ3KQ2M5KQ2M7XWB3ZD4HTA, holder: deploy job 1412 on ci-3, by: ci, since: '2026-12-26T08:00:00Z', expires: '2026-12-26T08:01:00Z'}

    Locks:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Lock'}}

    LockRefused:
      type: object
      description: The field `lock` is present if somebody else holds the lock.
      required: [code, message]
      properties:
        code: {$ref: '#/components/schemas/ErrorCode'}
        message: {type: string}
        lock: {$ref: '#/components/schemas/Lock'}

    Credentials:
      type: object
      required: [username, password]
      properties:
        username: {type: string, minLength: 1, maxLength: 1024}
        password: {type: string, format: password, maxLength: 1024}

    Role:
      type: string
      description: >-
        What an admin user or API key may do. A `viewer` reads everything except secrets and payloads. A `publisher`
        only publishes. An `operator` can do both, and also reads payloads, kicks, bans, traces and drains. A `provisioner`
        only manages device users other than superusers, their access rules, bans and kicks. A `backend` is an API key that
        publishes, sends requests, and reads retained messages and streams, but only within its topics. An `admin` can do everything.
      enum: [viewer, publisher, backend, provisioner, operator, admin]
      x-enum-varnames: [RoleViewer, RolePublisher, RoleBackend, RoleProvisioner, RoleOperator, RoleAdmin]

    RoleChange:
      type: object
      required: [role]
      x-strict: true
      properties:
        role: {$ref: '#/components/schemas/Role'}

    AdminUser:
      type: object
      required: [username, role, tags]
      properties:
        username: {type: string, example: ann}
        role: {$ref: '#/components/schemas/Role'}
        tags: {type: string, description: Free text. It has no effect on the role.}

    AdminUsers:
      type: object
      required: [items, roles_supported]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/AdminUser'}}
        roles_supported: {type: boolean, description: 'Whether every node enforces roles. If not, only `admin` can be assigned.'}

    NewAdminUser:
      type: object
      required: [username, password, role]
      x-strict: true
      x-read-as: AdminUser
      properties:
        username: {type: string, minLength: 1, maxLength: 1024, example: ann}
        password: {type: string, format: password, minLength: 1, maxLength: 1024}
        role: {$ref: '#/components/schemas/Role'}
        tags: {type: string, description: Free text. It has no effect on the role., x-go-type-skip-optional-pointer: true}

    ApiKey:
      type: object
      required: [id, name, description, enabled, role]
      properties:
        id: {type: string, example: prometheus}
        name: {type: string}
        description: {type: string}
        enabled: {type: boolean}
        expires: {type: string, format: date-time, description: Absent if the key never expires.}
        role: {$ref: '#/components/schemas/Role'}
        roles: {type: array, items: {$ref: '#/components/schemas/Role'}, description: 'All roles of the key. `role` is the widest of them.', x-go-type-skip-optional-pointer: true}
        topics: {type: array, items: {type: string}, description: The topic filters to which the key is limited. Absent if it has no such limit., x-go-type-skip-optional-pointer: true}

    ApiKeys:
      type: object
      required: [items, roles_supported]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/ApiKey'}}
        roles_supported: {type: boolean, description: 'Whether every node enforces roles. If not, only `admin` can be assigned.'}

    ApiKeyChange:
      type: object
      x-strict: true
      properties:
        id: {type: string, description: 'If it is given, it must equal the ID in the path.'}
        name: {type: string}
        description: {type: string}
        enabled: {type: boolean}
        expires: {type: string, format: date-time, nullable: true, description: 'With null, the key never expires.'}
        role: {$ref: '#/components/schemas/Role'}
        roles: {type: array, minItems: 1, maxItems: 6, items: {$ref: '#/components/schemas/Role'}, description: 'Replaces all roles, as `role` does. If both are given, the one that differs from the key applies.'}
        topics:
          type: array
          maxItems: 32
          items: {type: string, minLength: 1, maxLength: 4096}
          description: Replaces the topic filters to which the key is limited. An empty list removes the limit.
      example: {enabled: false}

    NewApiKey:
      type: object
      description: It needs either `role` or `roles`.
      required: [id]
      x-strict: true
      properties:
        id: {type: string, minLength: 1, maxLength: 1024, example: prometheus}
        role: {allOf: [{$ref: '#/components/schemas/Role'}], x-go-type-skip-optional-pointer: true}
        roles: {type: array, minItems: 1, maxItems: 6, items: {$ref: '#/components/schemas/Role'}, description: The key may do what any of these roles may., x-go-type-skip-optional-pointer: true}
        topics:
          type: array
          maxItems: 32
          items: {type: string, minLength: 1, maxLength: 4096}
          description: >-
            The topic filters to which the key is limited. `backend` requires them, `publisher` can have them, and
            the other roles cannot, except `provisioner` beside one of these two. A filter that begins with a wildcard does not cover topics that begin with `$`. A key with topics
            can use only this API. They do not limit the device users and access rules that a `provisioner` creates.
          x-go-type-skip-optional-pointer: true
        name: {type: string, x-go-type-skip-optional-pointer: true}
        description: {type: string, x-go-type-skip-optional-pointer: true}
        expires: {type: string, format: date-time, description: 'If it is absent, the key never expires.'}
        secret: {type: string, format: password, description: The secret to use. It is generated if absent., x-go-type-skip-optional-pointer: true}

    ApiKeySecret:
      type: object
      required: [secret]
      properties:
        secret: {type: string, format: password}

    ActorType:
      type: string
      description: >-
        How the caller was identified: as an admin `user`, through `oidc`, by an `api_key`, or as an operating system
        user on the control socket (`ctl`). A failed login is `anonymous`.
      enum: [user, oidc, api_key, ctl, anonymous]
      x-enum-varnames: [ActorUser, ActorOidc, ActorApiKey, ActorCtl, ActorAnonymous]

    AuditResult:
      type: string
      description: >-
        `denied`: the credentials or the role were insufficient. `unknown`: the action began, but the node stopped or
        left the cluster before it recorded the result.
      enum: [ok, failed, denied, unknown]
      x-enum-varnames: [AuditOk, AuditFailed, AuditDenied, AuditUnknown]

    AuditEntry:
      type: object
      required: [id, time, node, actor, actor_type, action, result]
      properties:
        id: {type: string, description: Unique ID of the entry.}
        seq: {type: integer, format: int64, description: 'Position in the order of replication. Absent while the entry is pending.', x-go-type-skip-optional-pointer: true}
        time: {type: string, format: date-time, description: 'When the request arrived, by the clock of its node.'}
        at: {type: string, format: date-time, description: 'The same as `time`, under the name that events and messages use.'}
        node: {type: string, description: The node that received the request.}
        actor: {type: string, description: 'Name of the user or ID of the API key. For a failed login, it is the name that was tried.', example: ann}
        actor_type: {$ref: '#/components/schemas/ActorType'}
        role: {$ref: '#/components/schemas/Role'}
        address: {type: string, description: 'IP address of the caller, as the connection or a reverse proxy on the same machine shows it. Absent for the control socket.', x-go-type-skip-optional-pointer: true}
        forwarded_for: {type: string, description: 'The `X-Forwarded-For` header of the request, which is not verified.', x-go-type-skip-optional-pointer: true}
        api: {type: string, description: 'The API that was called: `v2`, `v3`, `lacewing` or `node`.', x-go-type-skip-optional-pointer: true}
        action: {type: string, description: 'The operation ID, or `login`.', example: update_config}
        target: {type: string, description: What was acted on., example: mqtt.allow_anonymous, x-go-type-skip-optional-pointer: true}
        parameters: {type: object, additionalProperties: {type: string}, description: The path and query parameters., x-go-type-skip-optional-pointer: true}
        before: {description: 'The value before the change, with secrets masked. Absent if there was none.', x-go-type: json.RawMessage, x-go-type-skip-optional-pointer: true}
        after: {description: 'The requested value, with secrets masked. Absent for a deletion.', x-go-type: json.RawMessage, x-go-type-skip-optional-pointer: true}
        result: {$ref: '#/components/schemas/AuditResult'}
        error: {type: string, description: Why the action failed or was denied., x-go-type-skip-optional-pointer: true}
        count: {type: integer, description: Number of repeated requests that this entry summarizes. Absent for a single request., x-go-type-skip-optional-pointer: true}
        pending: {type: boolean, description: Whether the entry is so far stored only on its node., x-go-type-skip-optional-pointer: true}
        restored: {type: boolean, description: Whether the entry came from a backup., x-go-type-skip-optional-pointer: true}

    AuditEntries:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/AuditEntry'}}
        next: {type: string, description: Cursor for the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}

    LoginMethods:
      type: object
      required: [password]
      properties:
        password: {type: boolean, description: Whether admin users can log in with a password.}
        oidc: {$ref: '#/components/schemas/OidcMethod'}

    OidcMethod:
      type: object
      description: Present if OpenID Connect is configured.
      required: [name]
      properties:
        name: {type: string, description: Name of the provider for the login button., example: Keycloak}

    OidcStart:
      type: object
      required: [url, flow]
      properties:
        url: {type: string, description: The provider's login page.}
        flow: {type: string, description: The encrypted state of this login. Only the browser that started the login may know it.}

    OidcFinish:
      type: object
      required: [flow, query]
      properties:
        flow: {type: string, minLength: 1, maxLength: 2048, description: The value from `start_oidc_login`.}
        query: {type: string, maxLength: 12288, description: The query string with which the provider redirected the browser., example: '?code=abc&state=xyz'}

    Login:
      type: object
      required: [username, default_password]
      properties:
        token: {type: string, description: Present only if a new token was issued.}
        ends: {type: string, format: date-time}
        username: {type: string}
        node: {type: string, description: Whether this node handled the request.}
        role: {$ref: '#/components/schemas/Role'}
        source: {$ref: '#/components/schemas/ActorType'}
        default_password: {type: boolean, description: 'Whether the user still has the default password, which should be changed.'}

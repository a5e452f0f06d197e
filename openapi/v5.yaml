openapi: '3.0.3'

info:
  title: Lacewing REST API v5
  version: '5.8.9'
  license: {name: Apache-2.0}
  description: |
    The operations of the EMQX 5 management API that programs use most. Every other path below `/api/v5` returns 501 `NOT_IMPLEMENTED`.

    * The API is served on the dashboard listener. Authenticate with an API key or an admin user (Basic), or with a token from `POST /login` (Bearer).
    * An error is `{"code": WORD, "message": TEXT}`. Compare the status and the code, because the text may change.
    * A trailing slash, the Content-Type, and unknown parameters and fields are ignored. A filter of EMQX that Lacewing does not implement (`x-unsupported-parameters`) gets 400.
    * A number or a Boolean in a request body may be written as a string. A field that is `null` counts as absent.
    * Lists cover the cluster. The response header `X-Cluster-Partial` lists nodes that did not respond and are missing from the result.
    * Times are in RFC 3339, in the node's time zone.

servers:
  - {url: /api/v5, description: 'The dashboard listener (18083).'}

tags:
  - {name: Login, description: Tokens and passwords of admin users.}
  - {name: Nodes, description: Cluster nodes and their alarms.}
  - {name: Metrics, description: Gauges and counters.}
  - {name: Messages, description: Publishing and retained messages.}
  - {name: Clients, description: Connected and offline clients.}
  - {name: Subscriptions, description: Subscriptions and their filters.}
  - {name: Bans, description: Clients that may not connect.}
  - {name: Authentication, description: Authentication plugins and device users.}
  - {name: Authorization, description: Access rules (ACL) and their settings.}
  - {name: Rules, description: SQL rules and the sinks to which they write.}
  - {name: Integrations, description: 'Connectors and actions, which become sinks.'}

security: [{application: []}, {adminUser: []}, {login: []}]

# The limits of a request body in bytes, unless its operation declares one. The second applies where no credentials are needed.
x-max-body: 1048576
x-max-open-body: 16384

# Every operation can give these responses, so the operations do not repeat them.
x-common-responses:
  '408': {$ref: '#/components/responses/BadBody'}
  '413': {$ref: '#/components/responses/BadBody'}
  '429': {$ref: '#/components/responses/TooMany'}
  '500': {$ref: '#/components/responses/Internal'}
  '503': {$ref: '#/components/responses/Unavailable'}

x-lacewing-examples:
  - id: v5.not_implemented
    method: GET
    path: api/v5/listeners
    status: 501
    response: v5.not_implemented

paths:
  /status:
    get:
      operationId: get_status
      x-required-role: none
      x-health: true
      security: []
      tags: [Nodes]
      summary: Check that the node is running
      description: The text is that of `/status`. Load balancers should use `/readyz` instead.
      parameters:
        - {name: format, in: query, description: The format of the response. The default is `text`., schema: {type: string, enum: [text, json], x-go-type: string}}
      responses:
        '200':
          description: The node is running.
          content:
            text/plain:
              schema: {type: string}
            application/json:
              schema: {$ref: '#/components/schemas/Status'}
              examples:
                v5.get_status: {$ref: '#/components/examples/v5.get_status'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
      x-lacewing-examples:
        - id: v5.get_status
          method: GET
          path: api/v5/status
          query: {format: json}
          status: 200
          response: v5.get_status

  /login:
    post:
      operationId: log_in
      x-required-role: none
      x-redact: false
      security: []
      x-audit: login
      tags: [Login]
      summary: Log in as an admin user
      description: The token is also valid in the Lacewing API. Wrong credentials get 401 `BAD_USERNAME_OR_PWD`.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Credentials'}
            examples:
              v5.log_in.request: {$ref: '#/components/examples/v5.log_in.request'}
      responses:
        '200':
          description: The token.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Login'}
              examples:
                v5.log_in: {$ref: '#/components/examples/v5.log_in'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
      x-lacewing-examples:
        - id: v5.log_in
          method: POST
          path: api/v5/login
          request: v5.log_in.request
          status: 200
          response: v5.log_in
          given: [own_node]
        - id: v5.log_in_refused
          method: POST
          path: api/v5/login
          request: v5.log_in_refused.request
          status: 401
          response: v5.log_in_refused

  '/users/{username}/change_pwd':
    post:
      operationId: change_pwd
      x-required-role: admin
      x-checks-password: true
      x-allow-self: username
      security: [{adminUser: []}, {login: []}]
      tags: [Login]
      summary: Change the password of an admin user
      description: A wrong old password gets 400 `ERROR_PWD_NOT_MATCH`. API keys cannot use this operation.
      parameters:
        - {$ref: '#/components/parameters/username'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PasswordChange'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.change_pwd_refused
          method: POST
          path: api/v5/users/admin/change_pwd
          request: v5.change_pwd_refused.request
          status: 400
          response: v5.change_pwd_refused
          given: [own_node]

  /nodes:
    get:
      operationId: list_nodes
      x-required-role: viewer
      tags: [Nodes]
      summary: List the nodes
      responses:
        '200':
          description: 'The nodes, sorted by name.'
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/Node'}}
              examples:
                v5.list_nodes: {$ref: '#/components/examples/v5.list_nodes'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_nodes
          method: GET
          path: api/v5/nodes
          status: 200
          response: v5.list_nodes
        - id: v5.unauthorized
          method: GET
          path: api/v5/nodes
          status: 401
          response: v5.unauthorized

  /stats:
    get:
      operationId: get_stats
      x-required-role: viewer
      x-health: true
      tags: [Metrics]
      summary: Get the gauges
      description: >-
        Each gauge has its current value `NAME.count` and its high-water mark `NAME.max`. `connections` includes offline
        sessions, and `live_connections` does not.
      parameters:
        - {name: aggregate, in: query, description: 'Return one object with the cluster''s values, instead of an array with an object for each node.', schema: {type: boolean}}
      responses:
        '200':
          description: The gauges.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/FiguresOrList'}
              examples:
                v5.get_stats: {$ref: '#/components/examples/v5.get_stats'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.get_stats
          method: GET
          path: api/v5/stats
          status: 200
          response: v5.get_stats

  /metrics:
    get:
      operationId: get_metrics
      x-required-role: viewer
      x-health: true
      tags: [Metrics]
      summary: Get the counters
      description: The example shows some of the counters. A counter of EMQX that Lacewing does not have is omitted.
      parameters:
        - {name: aggregate, in: query, description: 'Return one object with the cluster''s values, instead of an array with an object for each node.', schema: {type: boolean}}
      responses:
        '200':
          description: The counters.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/FiguresOrList'}
              examples:
                v5.get_metrics: {$ref: '#/components/examples/v5.get_metrics'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.get_metrics
          method: GET
          path: api/v5/metrics
          query: {aggregate: 'true'}
          status: 200
          response: v5.get_metrics

  /monitor_current:
    get:
      operationId: get_current
      x-required-role: viewer
      tags: [Metrics]
      summary: Get the cluster's current load
      responses:
        '200':
          description: The sums over all nodes.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Current'}
              examples:
                v5.get_current: {$ref: '#/components/examples/v5.get_current'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.get_current
          method: GET
          path: api/v5/monitor_current
          status: 200
          response: v5.get_current

  /alarms:
    get:
      operationId: list_alarms
      x-required-role: viewer
      x-health: true
      tags: [Nodes]
      summary: List the active or the cleared alarms
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: activated, in: query, description: 'With `false`, the list has the last 1000 alarms that each node has cleared since it started.', schema: {type: boolean}, x-go-type-skip-optional-pointer: false}
      responses:
        '200':
          description: One page of alarms.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Alarms'}
              examples:
                v5.list_alarms: {$ref: '#/components/examples/v5.list_alarms'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_alarms
          method: GET
          path: api/v5/alarms
          query: {activated: 'false'}
          status: 200
          response: v5.list_alarms

  /prometheus/stats:
    get:
      operationId: get_prometheus
      x-required-role: viewer
      x-redact: false
      x-public-metrics: true
      tags: [Metrics]
      summary: Get the gauges and counters for Prometheus
      description: It needs no credentials if `management.public_metrics` is on.
      parameters:
        - {name: mode, in: query, description: 'This node''s values (the default), the cluster''s, or each node''s with the label `node`.', schema: {type: string, enum: [node, all_nodes_aggregated, all_nodes_unaggregated], x-go-type: string}}
      responses:
        '200':
          description: The Prometheus text format.
          content:
            text/plain:
              schema: {type: string}
              examples:
                v5.get_prometheus: {$ref: '#/components/examples/v5.get_prometheus'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.get_prometheus
          method: GET
          path: api/v5/prometheus/stats
          status: 200
          response: v5.get_prometheus
          mediaType: text/plain

  /publish:
    post:
      operationId: publish
      x-required-role: publisher
      x-leased: true
      x-max-body-follows: max_packet_size
      x-audit: never
      tags: [Messages]
      summary: Publish a message
      description: >-
        The sender's client ID is `http_api`. A message with QoS 1 or 2 is stored before the response is sent. With
        status 202, a retained message is still stored and rules still run.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Message'}
            examples:
              v5.publish.request: {$ref: '#/components/examples/v5.publish.request'}
              v5.publish_unmatched.request: {$ref: '#/components/examples/v5.publish_unmatched.request'}
      responses:
        '200':
          description: A subscription matches.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PublishResult'}
              examples:
                v5.publish: {$ref: '#/components/examples/v5.publish'}
        '202':
          description: No subscription matches.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PublishResult'}
              examples:
                v5.publish_unmatched: {$ref: '#/components/examples/v5.publish_unmatched'}
        '400':
          description: The message is invalid.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PublishResult'}
              examples:
                v5.publish_wildcard: {$ref: '#/components/examples/v5.publish_wildcard'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503':
          description: The message cannot be stored.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PublishResult'}
      x-lacewing-examples:
        - id: v5.publish
          method: POST
          path: api/v5/publish
          request: v5.publish.request
          status: 200
          response: v5.publish
          given: [client]
        - id: v5.publish_unmatched
          method: POST
          path: api/v5/publish
          request: v5.publish_unmatched.request
          status: 202
          response: v5.publish_unmatched
        - id: v5.publish_wildcard
          method: POST
          path: api/v5/publish
          request: v5.publish_wildcard.request
          status: 400
          response: v5.publish_wildcard

  /publish/bulk:
    post:
      operationId: publish_bulk
      x-required-role: publisher
      x-leased: true
      x-max-body-follows: max_packet_size
      x-audit: never
      tags: [Messages]
      summary: Publish several messages
      description: >-
        If any message is invalid, none is published. Otherwise the response has one result for each message, and the
        highest of their statuses.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: array, items: {$ref: '#/components/schemas/Message'}, minItems: 1}
            examples:
              v5.publish_bulk.request: {$ref: '#/components/examples/v5.publish_bulk.request'}
      responses:
        '200':
          description: Every message has a subscriber.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PublishResults'}
        '202':
          description: A message has no subscriber.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PublishResults'}
              examples:
                v5.publish_bulk: {$ref: '#/components/examples/v5.publish_bulk'}
        '400':
          description: >-
            The first invalid message. If a plugin, such as a Lua script, rejects messages only while they are being published,
            the others are published, and `message` lists the indexes of the rejected ones.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PublishResult'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503':
          description: A message cannot be stored.
          content:
            application/json:
              schema: {oneOf: [{$ref: '#/components/schemas/PublishResults'}, {$ref: '#/components/schemas/Failure'}]}
      x-lacewing-examples:
        - id: v5.publish_bulk
          method: POST
          path: api/v5/publish/bulk
          request: v5.publish_bulk.request
          status: 202
          response: v5.publish_bulk
          given: [client]

  /clients:
    get:
      operationId: list_clients
      x-required-role: viewer
      x-redact: false
      x-unsupported-parameters: [clean_start, proto_ver, proto_name, zone, gte_*, lte_*]
      tags: [Clients]
      summary: List connected and offline clients
      description: A client must pass every filter. The list is sorted by node and client ID.
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: clientid, in: query, description: 'An exact client ID. If the parameter is repeated, any value matches.', schema: {type: array, items: {type: string}}}
        - {name: username, in: query, description: 'An exact username. If the parameter is repeated, any value matches.', schema: {type: array, items: {type: string}}}
        - {name: like_clientid, in: query, description: Text that the client ID contains., schema: {type: string}}
        - {name: like_username, in: query, description: Text that the username contains., schema: {type: string}}
        - {name: conn_state, in: query, description: The state of the connection., schema: {type: string, enum: [connected, disconnected], x-go-type: string}}
        - {name: node, in: query, description: The node of the session., schema: {type: string}}
        - {name: ip_address, in: query, description: The address of a connected client., schema: {type: string}}
      responses:
        '200':
          description: One page of clients.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Clients'}
              examples:
                v5.list_clients: {$ref: '#/components/examples/v5.list_clients'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_clients
          method: GET
          path: api/v5/clients
          query: {like_clientid: pump, conn_state: connected}
          status: 200
          response: v5.list_clients
          given: [client]
        - id: v5.list_clients_unsupported
          method: GET
          path: api/v5/clients
          query: {proto_ver: '5'}
          status: 400
          response: v5.list_clients_unsupported

  '/clients/{clientid}':
    get:
      operationId: get_client
      x-leased: true
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: Get a client
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      responses:
        '200':
          description: The client.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Client'}
              examples:
                v5.get_client: {$ref: '#/components/examples/v5.get_client'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_client
          method: GET
          path: api/v5/clients/pump-7
          status: 200
          response: v5.get_client
          given: [client]
        - id: v5.get_client_unknown
          method: GET
          path: api/v5/clients/nobody
          status: 404
          response: v5.get_client_unknown
    delete:
      operationId: kick_client
      x-required-role: operator
      x-also-allowed: [provisioner]
      tags: [Clients]
      summary: Disconnect a client and delete its session
      description: 'The session''s queued messages are discarded, also if the client is offline.'
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      responses:
        '204': {description: The change was made.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.kick_client
          method: DELETE
          path: api/v5/clients/pump-7
          status: 204
          given: [client]

  '/clients/{clientid}/subscriptions':
    get:
      operationId: list_client_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List a client's subscriptions
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      responses:
        '200':
          description: The subscriptions.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/Subscription'}}
              examples:
                v5.list_client_subscriptions: {$ref: '#/components/examples/v5.list_client_subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.list_client_subscriptions
          method: GET
          path: api/v5/clients/pump-7/subscriptions
          status: 200
          response: v5.list_client_subscriptions
          given: [client]

  /clients/kickout/bulk:
    post:
      operationId: kick_clients
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-audit: request
      tags: [Clients]
      summary: Disconnect clients and delete their sessions
      description: Unknown client IDs are skipped. The response is 503 if a client may be on a node that does not respond.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: array, items: {type: string}, description: Client IDs.}
            examples:
              v5.kick_clients.request: {$ref: '#/components/examples/v5.kick_clients.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.kick_clients
          method: POST
          path: api/v5/clients/kickout/bulk
          request: v5.kick_clients.request
          status: 204
          given: [client]

  '/clients/{clientid}/subscribe':
    post:
      operationId: subscribe_one
      x-required-role: operator
      x-redact: false
      x-audit: request
      tags: [Subscriptions]
      summary: Subscribe a client to one filter
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewSubscription'}
            examples:
              v5.subscribe_one.request: {$ref: '#/components/examples/v5.subscribe_one.request'}
      responses:
        '200':
          description: The new subscription.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Subscription'}
              examples:
                v5.subscribe_one: {$ref: '#/components/examples/v5.subscribe_one'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.subscribe_one
          method: POST
          path: api/v5/clients/pump-7/subscribe
          request: v5.subscribe_one.request
          status: 200
          response: v5.subscribe_one
          given: [client]

  '/clients/{clientid}/unsubscribe':
    post:
      operationId: unsubscribe_one
      x-required-role: operator
      x-audit: request
      tags: [Subscriptions]
      summary: Unsubscribe a client from one filter
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Unsubscription'}
            examples:
              v5.unsubscribe_one.request: {$ref: '#/components/examples/v5.unsubscribe_one.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.unsubscribe_one
          method: POST
          path: api/v5/clients/pump-7/unsubscribe
          request: v5.unsubscribe_one.request
          status: 204
          given: [client]

  '/clients/{clientid}/subscribe/bulk':
    post:
      operationId: subscribe
      x-required-role: operator
      x-redact: false
      x-audit: request
      tags: [Subscriptions]
      summary: Subscribe a client
      description: 'If any filter is invalid, nothing is changed.'
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: array, items: {$ref: '#/components/schemas/NewSubscription'}}
            examples:
              v5.subscribe.request: {$ref: '#/components/examples/v5.subscribe.request'}
      responses:
        '200':
          description: The new subscriptions.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/Subscription'}}
              examples:
                v5.subscribe: {$ref: '#/components/examples/v5.subscribe'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.subscribe
          method: POST
          path: api/v5/clients/pump-7/subscribe/bulk
          request: v5.subscribe.request
          status: 200
          response: v5.subscribe
          given: [client]

  '/clients/{clientid}/unsubscribe/bulk':
    post:
      operationId: unsubscribe
      x-required-role: operator
      x-audit: request
      tags: [Subscriptions]
      summary: Unsubscribe a client
      description: 'If any filter is invalid, nothing is changed.'
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: array, items: {$ref: '#/components/schemas/Unsubscription'}}
            examples:
              v5.unsubscribe.request: {$ref: '#/components/examples/v5.unsubscribe.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.unsubscribe
          method: POST
          path: api/v5/clients/pump-7/unsubscribe/bulk
          request: v5.unsubscribe.request
          status: 204
          given: [client]

  /subscriptions:
    get:
      operationId: list_subscriptions
      x-required-role: viewer
      x-redact: false
      x-unsupported-parameters: [durable]
      tags: [Subscriptions]
      summary: List subscriptions
      description: A subscription must pass every filter.
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: clientid, in: query, description: An exact client ID., schema: {type: string}}
        - {name: topic, in: query, description: 'An exact filter. A shared subscription matches only with its prefix, or together with `share_group`.', schema: {type: string}}
        - {name: qos, in: query, description: The QoS., schema: {type: integer, minimum: 0, maximum: 2, x-go-type-skip-optional-pointer: false}, x-go-type-skip-optional-pointer: false}
        - {name: node, in: query, description: The node of the session., schema: {type: string}}
        - {name: share_group, in: query, description: The group of a shared subscription., schema: {type: string}}
        - {name: match_topic, in: query, description: 'A filter that the subscription''s filter, taken as a topic name, must match.', schema: {type: string}}
      responses:
        '200':
          description: One page of subscriptions.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Subscriptions'}
              examples:
                v5.list_subscriptions: {$ref: '#/components/examples/v5.list_subscriptions'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_subscriptions
          method: GET
          path: api/v5/subscriptions
          query: {match_topic: cmd/+}
          status: 200
          response: v5.list_subscriptions
          given: [client]

  /topics:
    get:
      operationId: list_topics
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscribed filters of each node
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: topic, in: query, description: An exact filter., schema: {type: string}}
        - {name: node, in: query, description: A node., schema: {type: string}}
      responses:
        '200':
          description: One page of filters.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Topics'}
              examples:
                v5.list_topics: {$ref: '#/components/examples/v5.list_topics'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_topics
          method: GET
          path: api/v5/topics
          query: {topic: cmd/#}
          status: 200
          response: v5.list_topics
          given: [client]

  /banned:
    get:
      operationId: list_bans
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      x-unsupported-parameters: [like_*]
      tags: [Bans]
      summary: List the active bans
      description: At most one filter may be given.
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: clientid, in: query, description: An exact client ID., schema: {type: string}}
        - {name: username, in: query, description: An exact username., schema: {type: string}}
        - {name: peerhost, in: query, description: An exact IP address., schema: {type: string}}
      responses:
        '200':
          description: One page of bans.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Bans'}
              examples:
                v5.list_bans: {$ref: '#/components/examples/v5.list_bans'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_bans
          method: GET
          path: api/v5/banned
          query: {clientid: pump-9}
          status: 200
          response: v5.list_bans
          before: [v5.create_ban]
          after: [v5.delete_ban]
    post:
      operationId: create_ban
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-leased: true
      x-redact: false
      tags: [Bans]
      summary: Ban a client ID, a username, an address or a range of addresses
      description: >-
        A ban of a client ID also disconnects that client. The will of a banned client is not published. An existing ban
        gets 400 `ALREADY_EXISTS`.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewBan'}
            examples:
              v5.create_ban.request: {$ref: '#/components/examples/v5.create_ban.request'}
      responses:
        '200':
          description: The ban.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Ban'}
              examples:
                v5.create_ban: {$ref: '#/components/examples/v5.create_ban'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.create_ban
          method: POST
          path: api/v5/banned
          request: v5.create_ban.request
          status: 200
          response: v5.create_ban
          after: [v5.delete_ban]

  '/banned/{as}/{who}':
    delete:
      operationId: delete_ban
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-leased: true
      tags: [Bans]
      summary: Lift a ban
      parameters:
        - {name: as, in: path, required: true, description: What is banned., schema: {type: string, enum: [clientid, username, peerhost, peerhost_net], x-go-type: string}}
        - {$ref: '#/components/parameters/who'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_ban
          method: DELETE
          path: api/v5/banned/clientid/pump-9
          status: 204
          before: [v5.create_ban]

  /mqtt/retainer/messages:
    get:
      operationId: list_retained
      x-required-role: viewer
      x-redact: false
      tags: [Messages]
      summary: List retained messages
      description: Payloads are not included.
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: topic, in: query, description: A filter that the topic must match., schema: {type: string}}
      responses:
        '200':
          description: 'One page of messages, sorted by topic.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RetainedPage'}
              examples:
                v5.list_retained: {$ref: '#/components/examples/v5.list_retained'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_retained
          method: GET
          path: api/v5/mqtt/retainer/messages
          status: 200
          response: v5.list_retained
          query: {topic: state/+}
          given: [retained]

  '/mqtt/retainer/message/{topic}':
    get:
      operationId: get_retained
      x-required-role: operator
      x-redact: false
      x-audit: coalesce
      tags: [Messages]
      summary: Get the retained message of a topic
      parameters:
        - {$ref: '#/components/parameters/topic_name'}
      responses:
        '200':
          description: The message.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RetainedMessage'}
              examples:
                v5.get_retained: {$ref: '#/components/examples/v5.get_retained'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_retained
          method: GET
          path: api/v5/mqtt/retainer/message/state%2Fpump-7
          status: 200
          response: v5.get_retained
          given: [retained]
    delete:
      operationId: delete_retained
      x-required-role: operator
      tags: [Messages]
      summary: Delete retained messages
      parameters:
        - {name: topic, in: path, required: true, description: 'A topic name, or a filter to delete all messages that match it.', schema: {type: string}}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_retained
          method: DELETE
          path: api/v5/mqtt/retainer/message/state%2Fpump-7
          status: 204
          given: [retained]

  /authentication:
    get:
      operationId: list_authenticators
      x-required-role: viewer
      tags: [Authentication]
      summary: List the authenticators
      description: An authenticator is a loaded authentication plugin.
      responses:
        '200':
          description: The authenticators.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/Authenticator'}}
              examples:
                v5.list_authenticators: {$ref: '#/components/examples/v5.list_authenticators'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_authenticators
          method: GET
          path: api/v5/authentication
          status: 200
          response: v5.list_authenticators
          given: [own_node, auth_username]
    post:
      operationId: create_authenticator
      x-required-role: admin
      tags: [Authentication]
      summary: Turn on the built-in database
      description: >-
        Loads `auth_username` or `auth_clientid` on all nodes, and sets `mqtt.allow_anonymous` to `false`. Other
        backends are configured as plugins.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewAuthenticator'}
            examples:
              v5.create_authenticator.request: {$ref: '#/components/examples/v5.create_authenticator.request'}
      responses:
        '200':
          description: The authenticator.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Authenticator'}
              examples:
                v5.create_authenticator: {$ref: '#/components/examples/v5.create_authenticator'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Exists'}
      x-lacewing-examples:
        - id: v5.create_authenticator
          method: POST
          path: api/v5/authentication
          request: v5.create_authenticator.request
          status: 200
          response: v5.create_authenticator
          given: [new_node]

  '/authentication/{id}':
    get:
      operationId: get_authenticator
      x-required-role: viewer
      tags: [Authentication]
      summary: Get an authenticator
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
      responses:
        '200':
          description: The authenticator.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Authenticator'}
              examples:
                v5.get_authenticator: {$ref: '#/components/examples/v5.get_authenticator'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_authenticator
          method: GET
          path: api/v5/authentication/password_based:built_in_database
          status: 200
          response: v5.get_authenticator
          given: [auth_username]

  '/authentication/{id}/status':
    get:
      operationId: get_authenticator_status
      x-required-role: viewer
      tags: [Authentication]
      summary: Check an authenticator's server
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
      responses:
        '200':
          description: The status.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BackendStatus'}
              examples:
                v5.get_authenticator_status: {$ref: '#/components/examples/v5.get_authenticator_status'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_authenticator_status
          method: GET
          path: api/v5/authentication/password_based:built_in_database/status
          status: 200
          response: v5.get_authenticator_status
          given: [auth_username]

  '/authentication/{id}/import_users':
    post:
      operationId: import_users
      x-required-role: admin
      x-also-allowed: [provisioner]
      x-untimed: true
      x-max-body: 67108864
      tags: [Authentication]
      summary: Import device users
      description: >-
        Imports a CSV or JSON file of at most 64 MiB and an eighth of the node's memory limit, and replaces the users that exist. Nothing is imported if any line
        has an error, lacks the field that `type` names, or has a `namespace`. The users can log in on every reachable node
        when the request returns.
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
        - {name: type, in: query, description: 'Whether the file has the field `password` or `password_hash`. The default is `hash`.', schema: {type: string, enum: [plain, hash], x-go-type: string}}
        - name: algorithm
          in: query
          description: The algorithm of the hashes. The default comes from the authenticator in the files or variables of EMQX, and is otherwise `sha256`.
          schema: {type: string, enum: [md5, sha, sha256, sha512], x-go-type: string}
        - name: salt_position
          in: query
          description: The position of the salt in those hashes. The default comes from that authenticator too, and is otherwise `prefix`.
          schema: {type: string, enum: [prefix, suffix, disable], x-go-type: string}
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: array, items: {$ref: '#/components/schemas/ImportedUser'}}
            examples:
              v5.import_users.request: {$ref: '#/components/examples/v5.import_users.request'}
          multipart/form-data:
            schema: {type: object, required: [filename], properties: {filename: {type: string, format: binary}}}
          application/octet-stream:
            schema: {type: string, format: binary}
      responses:
        '200':
          description: The users are stored.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ImportResult'}
              examples:
                v5.import_users: {$ref: '#/components/examples/v5.import_users'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.import_users
          method: POST
          path: api/v5/authentication/password_based:built_in_database/import_users
          query: {type: plain}
          request: v5.import_users.request
          status: 200
          response: v5.import_users
          given: [auth_username]
          after: [v5.delete_user]

  '/authentication/{id}/users':
    get:
      operationId: list_users
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Authentication]
      summary: List device users
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: like_user_id, in: query, description: Text that the name contains., schema: {type: string}}
        - {name: is_superuser, in: query, description: 'Only superusers, or only other users.', schema: {type: boolean}, x-go-type-skip-optional-pointer: false}
      responses:
        '200':
          description: 'One page of users, sorted by name.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Users'}
              examples:
                v5.list_users: {$ref: '#/components/examples/v5.list_users'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.list_users
          method: GET
          path: api/v5/authentication/password_based:built_in_database/users
          query: {like_user_id: pump}
          status: 200
          response: v5.list_users
          given: [auth_username]
          before: [v5.create_user]
          after: [v5.delete_user]
    post:
      operationId: create_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Authentication]
      summary: Add a device user
      description: >-
        The user can log in on every reachable node when the request returns. A superuser bypasses all access rules.
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewUser'}
            examples:
              v5.create_user.request: {$ref: '#/components/examples/v5.create_user.request'}
      responses:
        '201':
          description: The user.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/User'}
              examples:
                v5.create_user: {$ref: '#/components/examples/v5.create_user'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Exists'}
      x-lacewing-examples:
        - id: v5.create_user
          method: POST
          path: api/v5/authentication/password_based:built_in_database/users
          request: v5.create_user.request
          status: 201
          response: v5.create_user
          given: [auth_username]
          after: [v5.delete_user]
        - id: v5.create_user_again
          method: POST
          path: api/v5/authentication/password_based:built_in_database/users
          request: v5.create_user_again.request
          status: 409
          response: v5.create_user_again
          given: [auth_username]
          before: [v5.create_user]
          after: [v5.delete_user]

  '/authentication/{id}/users/{user_id}':
    get:
      operationId: get_user
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Authentication]
      summary: Get a device user
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
        - {$ref: '#/components/parameters/user_id'}
      responses:
        '200':
          description: The user.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/User'}
              examples:
                v5.get_user: {$ref: '#/components/examples/v5.get_user'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_user
          method: GET
          path: api/v5/authentication/password_based:built_in_database/users/pump
          status: 200
          response: v5.get_user
          given: [auth_username]
          before: [v5.create_user]
          after: [v5.delete_user]
    put:
      operationId: update_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Authentication]
      summary: Change a device user
      description: The change takes effect at the user's next login.
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
        - {$ref: '#/components/parameters/user_id'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/UserUpdate'}
            examples:
              v5.update_user.request: {$ref: '#/components/examples/v5.update_user.request'}
      responses:
        '200':
          description: The user.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/User'}
              examples:
                v5.update_user: {$ref: '#/components/examples/v5.update_user'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.update_user
          method: PUT
          path: api/v5/authentication/password_based:built_in_database/users/pump
          request: v5.update_user.request
          status: 200
          response: v5.update_user
          given: [auth_username]
          before: [v5.create_user]
          after: [v5.delete_user]
    delete:
      operationId: delete_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Authentication]
      summary: Delete a device user
      description: 'Unlike EMQX, Lacewing disconnects the user''s clients.'
      parameters:
        - {$ref: '#/components/parameters/authenticator_id'}
        - {$ref: '#/components/parameters/user_id'}
      responses:
        '204': {description: The change was made.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_user
          method: DELETE
          path: api/v5/authentication/password_based:built_in_database/users/pump
          status: 204
          given: [auth_username]
          before: [v5.create_user]

  /authorization/sources/built_in_database/rules/users:
    get:
      operationId: list_user_rules
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Authorization]
      summary: List the users' access rules
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: like_username, in: query, description: Text that the username contains., schema: {type: string}}
      responses:
        '200':
          description: 'One page of lists, sorted by username.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UserRulesPage'}
              examples:
                v5.list_user_rules: {$ref: '#/components/examples/v5.list_user_rules'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_user_rules
          method: GET
          path: api/v5/authorization/sources/built_in_database/rules/users
          query: {like_username: pump}
          status: 200
          response: v5.list_user_rules
          before: [v5.create_user_rules]
          after: [v5.delete_user_rules]
    post:
      operationId: create_user_rules
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Authorization]
      summary: Add access rules for users
      description: >-
        A list has at most 100 rules, and the first matching rule decides. If any of the users has a list, nothing is
        stored.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: array, items: {$ref: '#/components/schemas/UserRules'}}
            examples:
              v5.create_user_rules.request: {$ref: '#/components/examples/v5.create_user_rules.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Exists'}
      x-lacewing-examples:
        - id: v5.create_user_rules
          method: POST
          path: api/v5/authorization/sources/built_in_database/rules/users
          request: v5.create_user_rules.request
          status: 204
          after: [v5.delete_user_rules]

  '/authorization/sources/built_in_database/rules/users/{username}':
    get:
      operationId: get_user_rules
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Authorization]
      summary: Get a user's access rules
      parameters:
        - {$ref: '#/components/parameters/username'}
      responses:
        '200':
          description: The list.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UserRules'}
              examples:
                v5.get_user_rules: {$ref: '#/components/examples/v5.get_user_rules'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_user_rules
          method: GET
          path: api/v5/authorization/sources/built_in_database/rules/users/pump
          status: 200
          response: v5.get_user_rules
          before: [v5.create_user_rules]
          after: [v5.delete_user_rules]
    put:
      operationId: put_user_rules
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Authorization]
      summary: Create or replace a user's access rules
      description: >-
        The rules apply when the request returns. Subscriptions that they deny are suspended five seconds after the last
        change.
      parameters:
        - {$ref: '#/components/parameters/username'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/RuleList'}
            examples:
              v5.put_user_rules.request: {$ref: '#/components/examples/v5.put_user_rules.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.put_user_rules
          method: PUT
          path: api/v5/authorization/sources/built_in_database/rules/users/pump
          request: v5.put_user_rules.request
          status: 204
          after: [v5.delete_user_rules]
    delete:
      operationId: delete_user_rules
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Authorization]
      summary: Delete a user's access rules
      parameters:
        - {$ref: '#/components/parameters/username'}
      responses:
        '204': {description: The change was made.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_user_rules
          method: DELETE
          path: api/v5/authorization/sources/built_in_database/rules/users/pump
          status: 204
          before: [v5.create_user_rules]

  /authorization/sources/built_in_database/rules/clients:
    get:
      operationId: list_client_rules
      x-required-role: viewer
      x-redact: false
      tags: [Authorization]
      summary: List the access rules of client IDs
      description: 'Lacewing has no lists for client IDs, so the result is always empty, and storing one gets 501.'
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
      responses:
        '200':
          description: An empty page.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClientRulesPage'}
              examples:
                v5.list_client_rules: {$ref: '#/components/examples/v5.list_client_rules'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_client_rules
          method: GET
          path: api/v5/authorization/sources/built_in_database/rules/clients
          status: 200
          response: v5.list_client_rules

  /authorization/sources/built_in_database/rules/all:
    get:
      operationId: get_common_rules
      x-required-role: viewer
      x-redact: false
      tags: [Authorization]
      summary: Get the access rules for all clients
      responses:
        '200':
          description: 'The list, which may be empty.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/CommonRules'}
              examples:
                v5.get_common_rules: {$ref: '#/components/examples/v5.get_common_rules'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.get_common_rules
          method: GET
          path: api/v5/authorization/sources/built_in_database/rules/all
          status: 200
          response: v5.get_common_rules
          given: [new_node]
          before: [v5.put_common_rules]
    delete:
      operationId: delete_common_rules
      x-required-role: admin
      tags: [Authorization]
      summary: Delete the access rules for all clients
      description: It succeeds if there are none.
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.delete_common_rules
          method: DELETE
          path: api/v5/authorization/sources/built_in_database/rules/all
          status: 204
          given: [own_node]
    post:
      operationId: put_common_rules
      x-required-role: admin
      tags: [Authorization]
      summary: Replace the access rules for all clients
      description: They are checked after the user's own rules.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/RuleList'}
            examples:
              v5.put_common_rules.request: {$ref: '#/components/examples/v5.put_common_rules.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.put_common_rules
          method: POST
          path: api/v5/authorization/sources/built_in_database/rules/all
          request: v5.put_common_rules.request
          status: 204
          given: [new_node]

  /authorization/sources/built_in_database/rules:
    delete:
      operationId: delete_all_rules
      x-required-role: admin
      tags: [Authorization]
      summary: Delete the access rules of all users
      description: It also deletes the rules for all clients. The source `built_in_database` must be disabled.
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.delete_all_rules
          method: DELETE
          path: api/v5/authorization/sources/built_in_database/rules
          status: 204
          given: [own_node]
          before: [v5.disable_source]
          after: [v5.create_source]

  /authorization/sources:
    get:
      operationId: list_sources
      x-required-role: viewer
      tags: [Authorization]
      summary: List the sources of access rules
      description: Loaded plugins that check access come first. `file` stands for the cluster's rules or the ACL file.
      responses:
        '200':
          description: 'The sources, in the order in which they are checked.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Sources'}
              examples:
                v5.list_sources: {$ref: '#/components/examples/v5.list_sources'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_sources
          method: GET
          path: api/v5/authorization/sources
          status: 200
          response: v5.list_sources
          given: [own_node]
    post:
      operationId: create_source
      x-required-role: admin
      tags: [Authorization]
      summary: Turn on the built-in database
      description: 'Only `built_in_database` is accepted. It always exists, and `enable` sets `mqtt.user_acl`.'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SourceChange'}
            examples:
              v5.create_source.request: {$ref: '#/components/examples/v5.create_source.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.create_source
          method: POST
          path: api/v5/authorization/sources
          request: v5.create_source.request
          status: 204
          given: [own_node]

  '/authorization/sources/{type}':
    get:
      operationId: get_source
      x-required-role: viewer
      tags: [Authorization]
      summary: Get a source of access rules
      parameters:
        - {$ref: '#/components/parameters/source_type'}
      responses:
        '200':
          description: The source.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Source'}
              examples:
                v5.get_source: {$ref: '#/components/examples/v5.get_source'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_source
          method: GET
          path: api/v5/authorization/sources/built_in_database
          status: 200
          response: v5.get_source
    put:
      operationId: update_source
      x-required-role: admin
      tags: [Authorization]
      summary: Turn the built-in database on or off
      description: Only `built_in_database` is accepted.
      parameters:
        - {$ref: '#/components/parameters/source_type'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SourceChange'}
            examples:
              v5.disable_source.request: {$ref: '#/components/examples/v5.disable_source.request'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.disable_source
          method: PUT
          path: api/v5/authorization/sources/built_in_database
          request: v5.disable_source.request
          status: 204
          given: [own_node]
          after: [v5.create_source]
    delete:
      operationId: delete_source
      x-required-role: admin
      tags: [Authorization]
      summary: Stop using the ACL file
      description: >-
        Only `file` is accepted. It stores an empty version of the cluster's access rules, which `lacewing ctl acl
        rollback` undoes.
      parameters:
        - {$ref: '#/components/parameters/source_type'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_source
          method: DELETE
          path: api/v5/authorization/sources/file
          status: 204
          given: [new_node]

  '/authorization/sources/{type}/status':
    get:
      operationId: get_source_status
      x-required-role: viewer
      tags: [Authorization]
      summary: Check a source's server
      parameters:
        - {$ref: '#/components/parameters/source_type'}
      responses:
        '200':
          description: The status.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BackendStatus'}
              examples:
                v5.get_source_status: {$ref: '#/components/examples/v5.get_source_status'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_source_status
          method: GET
          path: api/v5/authorization/sources/built_in_database/status
          status: 200
          response: v5.get_source_status

  /authorization/settings:
    get:
      operationId: get_settings
      x-required-role: viewer
      tags: [Authorization]
      summary: Get the settings of access control
      responses:
        '200':
          description: The settings of the responding node.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Settings'}
              examples:
                v5.get_settings: {$ref: '#/components/examples/v5.get_settings'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.get_settings
          method: GET
          path: api/v5/authorization/settings
          status: 200
          response: v5.get_settings
          given: [own_node]
    put:
      operationId: update_settings
      x-required-role: admin
      x-audit: request
      tags: [Authorization]
      summary: Change the settings of access control
      description: The given fields are changed on all nodes.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Settings'}
            examples:
              v5.update_settings.request: {$ref: '#/components/examples/v5.update_settings.request'}
      responses:
        '200':
          description: All settings.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Settings'}
              examples:
                v5.update_settings: {$ref: '#/components/examples/v5.update_settings'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.update_settings
          method: PUT
          path: api/v5/authorization/settings
          request: v5.update_settings.request
          status: 200
          response: v5.update_settings
          given: [new_node]

  /authorization/cache:
    delete:
      operationId: clear_cache
      x-required-role: operator
      tags: [Authorization]
      summary: Clear the cached access decisions of all clients
      responses:
        '204': {description: The change was made.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.clear_cache
          method: DELETE
          path: api/v5/authorization/cache
          status: 204

  /rules:
    get:
      operationId: list_rules
      x-required-role: admin
      x-unsupported-parameters: [enable, from, like_*, match_from, action, source]
      tags: [Rules]
      summary: List the rules
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
      responses:
        '200':
          description: 'One page of rules, sorted by ID.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Rules'}
              examples:
                v5.list_rules: {$ref: '#/components/examples/v5.list_rules'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_rules
          method: GET
          path: api/v5/rules
          status: 200
          response: v5.list_rules
          before: [v5.create_rule]
          after: [v5.delete_rule]
          given: [own_node]
    post:
      operationId: create_rule
      x-required-role: admin
      tags: [Rules]
      summary: Create a rule
      description: The statement has the SQL dialect of EMQX 5. An ID that is in use gets 400.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewRule'}
            examples:
              v5.create_rule.request: {$ref: '#/components/examples/v5.create_rule.request'}
      responses:
        '201':
          description: The rule.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Rule'}
              examples:
                v5.create_rule: {$ref: '#/components/examples/v5.create_rule'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.create_rule
          method: POST
          path: api/v5/rules
          request: v5.create_rule.request
          status: 201
          response: v5.create_rule
          after: [v5.delete_rule]

  '/rules/{id}':
    get:
      operationId: get_rule
      x-required-role: admin
      tags: [Rules]
      summary: Get a rule
      parameters:
        - {$ref: '#/components/parameters/rule_id'}
      responses:
        '200':
          description: The rule.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Rule'}
              examples:
                v5.get_rule: {$ref: '#/components/examples/v5.get_rule'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_rule
          method: GET
          path: api/v5/rules/hot
          status: 200
          response: v5.get_rule
          before: [v5.create_rule]
          after: [v5.delete_rule]
    put:
      operationId: put_rule
      x-required-role: admin
      tags: [Rules]
      summary: Create or change a rule
      parameters:
        - {$ref: '#/components/parameters/rule_id'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/RuleChange'}
            examples:
              v5.put_rule.request: {$ref: '#/components/examples/v5.put_rule.request'}
      responses:
        '200':
          description: The rule.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Rule'}
              examples:
                v5.put_rule: {$ref: '#/components/examples/v5.put_rule'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.put_rule
          method: PUT
          path: api/v5/rules/hot
          request: v5.put_rule.request
          status: 200
          response: v5.put_rule
          given: [sink]
          after: [v5.delete_rule]
    delete:
      operationId: delete_rule
      x-required-role: admin
      tags: [Rules]
      summary: Delete a rule
      parameters:
        - {$ref: '#/components/parameters/rule_id'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_rule
          method: DELETE
          path: api/v5/rules/hot
          status: 204
          before: [v5.create_rule]

  '/rules/{id}/metrics':
    get:
      operationId: get_rule_metrics
      x-required-role: admin
      tags: [Rules]
      summary: Get a rule's counters
      parameters:
        - {$ref: '#/components/parameters/rule_id'}
      responses:
        '200':
          description: The counters of the cluster and of each node.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RuleMetrics'}
              examples:
                v5.get_rule_metrics: {$ref: '#/components/examples/v5.get_rule_metrics'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_rule_metrics
          method: GET
          path: api/v5/rules/hot/metrics
          status: 200
          response: v5.get_rule_metrics
          before: [v5.create_rule]
          after: [v5.delete_rule]

  /connectors:
    get:
      operationId: list_connectors
      x-required-role: admin
      tags: [Integrations]
      summary: List the connectors
      description: >-
        It lists only the connectors that were created through this API.
      responses:
        '200':
          description: The connectors with their secrets masked.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/Integration'}}
              examples:
                v5.list_connectors: {$ref: '#/components/examples/v5.list_connectors'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_connectors
          method: GET
          path: api/v5/connectors
          status: 200
          response: v5.list_connectors
          before: [v5.create_connector]
          after: [v5.delete_connector]
    post:
      operationId: create_connector
      x-required-role: admin
      tags: [Integrations]
      summary: Create a connector
      description: >-
        The connector has the server and the account of its actions. Nothing is sent until an action and a rule use it.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Integration'}
            examples:
              v5.create_connector.request: {$ref: '#/components/examples/v5.create_connector.request'}
      responses:
        '201':
          description: The connector.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Integration'}
              examples:
                v5.create_connector: {$ref: '#/components/examples/v5.create_connector'}
        '400':
          description: 'The request is invalid (`BAD_REQUEST`) or the name is in use (`ALREADY_EXISTS`), and nothing has changed.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '501':
          description: The type has no sink (`NOT_IMPLEMENTED`). The message lists the types that have one.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
      x-lacewing-examples:
        - id: v5.create_connector
          method: POST
          path: api/v5/connectors
          request: v5.create_connector.request
          status: 201
          response: v5.create_connector
          after: [v5.delete_connector]

  '/connectors/{id}':
    get:
      operationId: get_connector
      x-required-role: admin
      tags: [Integrations]
      summary: Get a connector
      parameters:
        - {$ref: '#/components/parameters/integration_id'}
      responses:
        '200':
          description: The connector with its secrets masked.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Integration'}
              examples:
                v5.get_connector: {$ref: '#/components/examples/v5.get_connector'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_connector
          method: GET
          path: api/v5/connectors/http:backend
          status: 200
          response: v5.get_connector
          before: [v5.create_connector]
          after: [v5.delete_connector]
    put:
      operationId: put_connector
      x-required-role: admin
      tags: [Integrations]
      summary: Replace a connector
      description: >-
        A masked secret keeps its stored value, unless the server or the use of TLS changes. The change applies to the connector's actions.
      parameters:
        - {$ref: '#/components/parameters/integration_id'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Integration'}
            examples:
              v5.put_connector.request: {$ref: '#/components/examples/v5.put_connector.request'}
      responses:
        '200':
          description: The connector.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Integration'}
              examples:
                v5.put_connector: {$ref: '#/components/examples/v5.put_connector'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.put_connector
          method: PUT
          path: api/v5/connectors/http:backend
          request: v5.put_connector.request
          status: 200
          response: v5.put_connector
          before: [v5.create_connector]
          after: [v5.delete_connector]
    delete:
      operationId: delete_connector
      x-required-role: admin
      tags: [Integrations]
      summary: Delete a connector
      description: >-
        A connector that an action uses gets 400.
      parameters:
        - {$ref: '#/components/parameters/integration_id'}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_connector
          method: DELETE
          path: api/v5/connectors/http:backend
          status: 204
          before: [v5.create_connector]

  /actions:
    get:
      operationId: list_actions
      x-required-role: admin
      tags: [Integrations]
      summary: List the actions
      description: >-
        It lists only the actions that were created through this API.
      responses:
        '200':
          description: The actions with their secrets masked.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/Integration'}}
              examples:
                v5.list_actions: {$ref: '#/components/examples/v5.list_actions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_actions
          method: GET
          path: api/v5/actions
          status: 200
          response: v5.list_actions
          before: [v5.create_connector, v5.create_action]
          after: [v5.delete_connector, v5.delete_action]
    post:
      operationId: create_action
      x-required-role: admin
      tags: [Integrations]
      summary: Create an action
      description: >-
        The action becomes the sink `TYPE:NAME`, with the server and the account of its connector.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Integration'}
            examples:
              v5.create_action.request: {$ref: '#/components/examples/v5.create_action.request'}
      responses:
        '201':
          description: The action.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Integration'}
              examples:
                v5.create_action: {$ref: '#/components/examples/v5.create_action'}
        '400':
          description: 'The request is invalid (`BAD_REQUEST`) or the name is in use (`ALREADY_EXISTS`), and nothing has changed.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '501':
          description: The type has no sink (`NOT_IMPLEMENTED`). The message lists the types that have one.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
      x-lacewing-examples:
        - id: v5.create_action
          method: POST
          path: api/v5/actions
          request: v5.create_action.request
          status: 201
          response: v5.create_action
          before: [v5.create_connector]
          after: [v5.delete_connector, v5.delete_action]

  '/actions/{id}':
    get:
      operationId: get_action
      x-required-role: admin
      tags: [Integrations]
      summary: Get an action
      parameters:
        - {$ref: '#/components/parameters/integration_id'}
      responses:
        '200':
          description: The action with its secrets masked.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Integration'}
              examples:
                v5.get_action: {$ref: '#/components/examples/v5.get_action'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_action
          method: GET
          path: api/v5/actions/http:backend
          status: 200
          response: v5.get_action
          before: [v5.create_connector, v5.create_action]
          after: [v5.delete_connector, v5.delete_action]
    put:
      operationId: put_action
      x-required-role: admin
      tags: [Integrations]
      summary: Replace an action
      description: >-
        A masked secret keeps its stored value, unless the new connector has another server.
      parameters:
        - {$ref: '#/components/parameters/integration_id'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Integration'}
            examples:
              v5.put_action.request: {$ref: '#/components/examples/v5.put_action.request'}
      responses:
        '200':
          description: The action.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Integration'}
              examples:
                v5.put_action: {$ref: '#/components/examples/v5.put_action'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.put_action
          method: PUT
          path: api/v5/actions/http:backend
          request: v5.put_action.request
          status: 200
          response: v5.put_action
          before: [v5.create_connector, v5.create_action]
          after: [v5.delete_connector, v5.delete_action]
    delete:
      operationId: delete_action
      x-required-role: admin
      tags: [Integrations]
      summary: Delete an action
      description: >-
        An action that a rule uses gets 400, unless `also_delete_dep_actions` is true.
      parameters:
        - {$ref: '#/components/parameters/integration_id'}
        - {name: also_delete_dep_actions, in: query, description: Removes the action from the rules that use it., schema: {type: boolean}}
      responses:
        '204': {description: The change was made.}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.delete_action
          method: DELETE
          path: api/v5/actions/http:backend
          status: 204
          before: [v5.create_connector, v5.create_action]
          after: [v5.delete_connector]

  /bridges:
    get:
      operationId: list_bridges
      x-required-role: viewer
      tags: [Rules]
      summary: List the sinks
      description: EMQX calls a sink a bridge or an action.
      responses:
        '200':
          description: 'The sinks, sorted by name.'
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/Bridge'}}
              examples:
                v5.list_bridges: {$ref: '#/components/examples/v5.list_bridges'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v5.list_bridges
          method: GET
          path: api/v5/bridges
          status: 200
          response: v5.list_bridges
          given: [own_node, sink]

  '/bridges/{id}/metrics':
    get:
      operationId: get_bridge_metrics
      x-required-role: viewer
      tags: [Rules]
      summary: Get a sink's counters
      parameters:
        - {$ref: '#/components/parameters/bridge_id'}
      responses:
        '200':
          description: The sums over all nodes.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BridgeMetrics'}
              examples:
                v5.get_bridge_metrics: {$ref: '#/components/examples/v5.get_bridge_metrics'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
      x-lacewing-examples:
        - id: v5.get_bridge_metrics
          method: GET
          path: api/v5/bridges/http:alerts/metrics
          status: 200
          response: v5.get_bridge_metrics
          given: [sink]

components:
  securitySchemes:
    application: {type: http, scheme: basic, description: "An API key's ID and secret."}
    adminUser: {type: http, scheme: basic, description: "An admin user's name and password."}
    login: {type: http, scheme: bearer, description: A token from `POST /login`.}

  parameters:
    page: {name: page, in: query, description: The page number., schema: {type: integer, minimum: 1, default: 1}}
    page_size: {name: limit, in: query, description: The page size., schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
    clientid: {name: clientid, in: path, required: true, description: A client ID., schema: {type: string}}
    username: {name: username, in: path, required: true, description: A username., schema: {type: string}}
    user_id: {name: user_id, in: path, required: true, description: A username or a client ID., schema: {type: string}}
    who: {name: who, in: path, required: true, description: 'The client ID, username, address or range.', schema: {type: string}}
    topic_name: {name: topic, in: path, required: true, description: A topic name., schema: {type: string}}
    authenticator_id: {name: id, in: path, required: true, description: 'The ID of an authenticator, such as `password_based:built_in_database`.', schema: {type: string}}
    source_type: {name: type, in: path, required: true, description: 'The type of a source, such as `built_in_database`.', schema: {type: string}}
    rule_id: {name: id, in: path, required: true, description: The ID of a rule., schema: {type: string}}
    integration_id: {name: id, in: path, required: true, description: 'The type and the name, such as `http:backend`.', schema: {type: string}}
    bridge_id: {name: id, in: path, required: true, description: 'The type and the name of a sink, such as `http:alerts`.', schema: {type: string}}

  responses:
    Invalid:
      description: 'The request is invalid (`BAD_REQUEST`), and nothing has changed.'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Unauthorized:
      description: 'Credentials are missing (`AUTHORIZATION_HEADER_ERROR`) or wrong (`BAD_API_KEY_OR_SECRET`, `BAD_TOKEN`).'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Forbidden:
      description: The caller's role does not allow the operation (`UNAUTHORIZED_ROLE`).
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    NotFound:
      description: The client (`CLIENTID_NOT_FOUND`) or another object (`NOT_FOUND`) does not exist.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Exists:
      description: 'The object exists (`ALREADY_EXISTS`), and nothing has changed.'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    BadBody:
      description: The body took too long or is too large. The limit is 1 MiB, plus twice `mqtt.max_packet_size` for a publish, or 64 MiB for an import (`BAD_REQUEST`).
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    TooMany:
      description: Too many failed logins from this address (`TOO_MANY_REQUESTS`).
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Internal:
      description: The node failed (`INTERNAL_ERROR`). Its log has the cause.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Unavailable:
      description: 'The cluster has no quorum, or a node that the request needs is down (`SERVICE_UNAVAILABLE`).'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  schemas:
    Failure:
      type: object
      required: [code, message]
      properties:
        code: {type: string, description: 'A word that identifies the error, such as `NOT_FOUND`.'}
        message: {type: string}

    Meta:
      type: object
      required: [page, limit, count, hasnext]
      properties:
        page: {type: integer}
        limit: {type: integer}
        count: {type: integer, description: The exact number of rows that pass the filters.}
        hasnext: {type: boolean}

    Status:
      type: object
      required: [node_name, rel_vsn, broker_status, app_status]
      properties:
        node_name: {type: string}
        rel_vsn: {type: string}
        broker_status: {type: string}
        app_status: {type: string}

    Credentials:
      type: object
      required: [username, password]
      properties:
        username: {type: string}
        password: {type: string, format: password}

    License:
      type: object
      required: [edition]
      properties:
        edition: {type: string}

    Login:
      type: object
      required: [token, version, license]
      properties:
        token: {type: string, description: 'The value for the header `Authorization: Bearer`.'}
        version: {type: string}
        license: {$ref: '#/components/schemas/License'}

    PasswordChange:
      type: object
      required: [old_pwd, new_pwd]
      properties:
        old_pwd: {type: string, format: password}
        new_pwd: {type: string, format: password, minLength: 1}

    RunningNode:
      type: object
      required: [version, edition, uptime, connections, live_connections, load1, load5, load15, max_fds, memory_total, memory_used, process_available, process_used, otp_release, node, role, node_status]
      properties:
        version: {type: string}
        edition: {type: string}
        uptime: {type: integer, format: int64, description: In milliseconds.}
        connections: {type: integer, format: int64, description: 'Sessions, including those of offline clients.'}
        live_connections: {type: integer, format: int64, description: Connected clients.}
        load1: {type: number, format: double}
        load5: {type: number, format: double}
        load15: {type: number, format: double}
        max_fds: {type: integer, format: int64}
        memory_total: {type: string, description: The memory that the node may use.}
        memory_used: {type: string}
        process_available: {type: integer}
        process_used: {type: integer}
        otp_release: {type: string}
        node: {type: string}
        role: {type: string}
        node_status: {type: string, enum: [running], x-go-type: string}

    StoppedNode:
      type: object
      required: [node, role, node_status]
      properties:
        node: {type: string}
        role: {type: string}
        node_status: {type: string, enum: [stopped], x-go-type: string}

    Node:
      oneOf: [{$ref: '#/components/schemas/RunningNode'}, {$ref: '#/components/schemas/StoppedNode'}]

    Figures:
      type: object
      description: Numbers by name. The object of one node also has `node`.
      additionalProperties: {type: integer, format: int64}
      properties:
        node: {type: string}

    FiguresOrList:
      oneOf: [{type: array, items: {$ref: '#/components/schemas/Figures'}}, {$ref: '#/components/schemas/Figures'}]

    Current:
      type: object
      description: Rates are in messages per second.
      required: [connections, live_connections, subscriptions, shared_subscriptions, topics, retained_msg_count, received_msg_rate, sent_msg_rate, dropped_msg_rate]
      properties:
        connections: {type: integer, format: int64}
        live_connections: {type: integer, format: int64}
        subscriptions: {type: integer, format: int64}
        shared_subscriptions: {type: integer, format: int64}
        topics: {type: integer, format: int64}
        retained_msg_count: {type: integer, format: int64}
        received_msg_rate: {type: integer, format: int64}
        sent_msg_rate: {type: integer, format: int64}
        dropped_msg_rate: {type: integer, format: int64}

    Alarm:
      type: object
      required: [node, name, message, details, activate_at, duration]
      properties:
        node: {type: string}
        name: {type: string}
        message: {type: string}
        details: {type: object, additionalProperties: {type: number, format: double}}
        activate_at: {type: string}
        deactivate_at: {type: string, description: Absent while the alarm is active.}
        duration: {type: integer, format: int64, description: In milliseconds.}

    Alarms:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/Alarm'}}
        meta: {$ref: '#/components/schemas/Meta'}

    Properties:
      type: object
      description: MQTT 5 properties.
      properties:
        payload_format_indicator: {type: integer, minimum: 0, maximum: 1, x-go-type-skip-optional-pointer: false}
        message_expiry_interval: {type: integer, format: int64, minimum: 0, maximum: 4294967295, description: In seconds., x-go-type-skip-optional-pointer: false}
        response_topic: {type: string}
        correlation_data: {type: string}
        content_type: {type: string}
        user_properties: {type: object, additionalProperties: {type: string}}

    Message:
      type: object
      required: [topic, payload]
      properties:
        topic: {type: string}
        payload: {type: string}
        payload_encoding: {type: string, enum: [plain, base64], x-go-type: string}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        properties: {$ref: '#/components/schemas/Properties'}

    PublishResult:
      type: object
      description: >-
        A message that has a subscriber gets `id`. Any other gets `reason_code` and `message`, or `code` and `message`
        if the request does not match its schema.
      properties:
        id: {type: string}
        reason_code: {type: integer}
        code: {type: string}
        message: {type: string}

    PublishResults:
      type: array
      items: {$ref: '#/components/schemas/PublishResult'}

    Limit:
      description: 'A number, or `infinity`.'
      x-go-type: interface{}
      oneOf: [{type: integer}, {type: string, enum: [infinity]}]

    Client:
      type: object
      description: >-
        If the last connection of an offline client is no longer known, the connection's numbers are 0 and its strings
        are empty.
      required: [clientid, username, node, connected, ip_address, port, listener, proto_name, proto_ver, keepalive, clean_start, expiry_interval, is_persistent, is_bridge, durable, mountpoint, client_attrs, created_at, connected_at, subscriptions_cnt, subscriptions_max, inflight_cnt, inflight_max, awaiting_rel_cnt, awaiting_rel_max, mqueue_len, mqueue_max, mqueue_dropped, recv_oct, recv_cnt, recv_pkt, recv_msg, send_oct, send_cnt, send_pkt, send_msg]
      properties:
        clientid: {type: string}
        username: {type: string, nullable: true, x-go-type-skip-optional-pointer: false}
        node: {type: string}
        connected: {type: boolean}
        ip_address: {type: string}
        port: {type: integer}
        listener: {type: string}
        proto_name: {type: string}
        proto_ver: {type: integer}
        keepalive: {type: integer}
        clean_start: {type: boolean}
        expiry_interval: {type: integer, format: int64, description: In seconds.}
        is_persistent: {type: boolean}
        is_bridge: {type: boolean}
        durable: {type: boolean}
        mountpoint: {type: string, nullable: true, x-go-type-skip-optional-pointer: false}
        client_attrs: {type: object, additionalProperties: {type: string}}
        created_at: {type: string}
        connected_at: {type: string}
        disconnected_at: {type: string, description: Only for an offline client.}
        subscriptions_cnt: {type: integer}
        subscriptions_max: {$ref: '#/components/schemas/Limit'}
        inflight_cnt: {type: integer}
        inflight_max: {$ref: '#/components/schemas/Limit'}
        awaiting_rel_cnt: {type: integer}
        awaiting_rel_max: {$ref: '#/components/schemas/Limit'}
        mqueue_len: {type: integer}
        mqueue_max: {$ref: '#/components/schemas/Limit'}
        mqueue_dropped: {type: integer, format: int64}
        recv_oct: {type: integer, format: int64}
        recv_cnt: {type: integer, format: int64}
        recv_pkt: {type: integer, format: int64}
        recv_msg: {type: integer, format: int64}
        send_oct: {type: integer, format: int64}
        send_cnt: {type: integer, format: int64}
        send_pkt: {type: integer, format: int64}
        send_msg: {type: integer, format: int64}

    Clients:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/Client'}}
        meta: {$ref: '#/components/schemas/Meta'}

    Subscription:
      type: object
      required: [clientid, topic, qos, nl, rap, rh, node, durable]
      properties:
        clientid: {type: string}
        topic: {type: string, description: 'The filter, including a prefix `$share/GROUP/` or `$queue/`.'}
        qos: {type: integer}
        nl: {type: integer}
        rap: {type: integer}
        rh: {type: integer}
        node: {type: string}
        durable: {type: boolean}

    Subscriptions:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/Subscription'}}
        meta: {$ref: '#/components/schemas/Meta'}

    NewSubscription:
      type: object
      required: [topic]
      properties:
        topic: {type: string}
        qos: {type: integer, minimum: 0, maximum: 2}
        nl: {type: integer, minimum: 0, maximum: 1, description: No Local.}
        rap: {type: integer, minimum: 0, maximum: 1, description: Retain As Published.}
        rh: {type: integer, minimum: 0, maximum: 2, description: Retain Handling.}

    Unsubscription:
      type: object
      required: [topic]
      properties:
        topic: {type: string}

    Topic:
      type: object
      required: [topic, node]
      properties:
        topic: {type: string}
        node: {type: string}

    Topics:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/Topic'}}
        meta: {$ref: '#/components/schemas/Meta'}

    Moment:
      description: A time in RFC 3339 or in Unix seconds. `until` may be `infinity`.
      x-go-type: interface{}
      oneOf: [{type: string}, {type: integer, format: int64}]

    ImportedUser:
      type: object
      required: [user_id]
      properties:
        user_id: {type: string}
        password: {type: string}
        password_hash: {type: string}
        salt: {type: string}
        is_superuser: {type: boolean}

    ImportResult:
      type: object
      required: [total, success, override, skipped, failed]
      properties:
        total: {type: integer, description: Number of users in the file.}
        success: {type: integer, description: Number of new users.}
        override: {type: integer, description: Number of users that were replaced.}
        skipped: {type: integer, description: Always 0.}
        failed: {type: integer, description: Always 0.}

    NewBan:
      type: object
      required: [as, who]
      properties:
        as: {type: string, enum: [clientid, username, peerhost, peerhost_net], x-go-type: string}
        who: {type: string, minLength: 1}
        by: {type: string}
        reason: {type: string}
        at: {$ref: '#/components/schemas/Moment'}
        until: {$ref: '#/components/schemas/Moment'}

    Ban:
      type: object
      required: [as, who, by, reason, at, until]
      properties:
        as: {type: string}
        who: {type: string}
        by: {type: string}
        reason: {type: string}
        at: {type: string}
        until: {type: string}

    Bans:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/Ban'}}
        meta: {$ref: '#/components/schemas/Meta'}

    RetainedMessage:
      type: object
      required: [topic, qos, payload, publish_at]
      properties:
        topic: {type: string}
        qos: {type: integer}
        payload: {type: string, description: In base64.}
        publish_at: {type: string}

    RetainedSummary:
      type: object
      required: [msgid, topic, qos, publish_at, from_clientid, from_username]
      properties:
        msgid: {type: string, description: 'It is derived from the topic and the time, and differs from the ID that publishing returns.'}
        topic: {type: string}
        qos: {type: integer}
        publish_at: {type: string}
        from_clientid: {type: string}
        from_username: {type: string}

    RetainedPage:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/RetainedSummary'}}
        meta: {$ref: '#/components/schemas/Meta'}

    Authenticator:
      type: object
      required: [id, mechanism, enable]
      properties:
        id: {type: string}
        mechanism: {type: string}
        backend: {type: string}
        enable: {type: boolean}
        user_id_type: {type: string, description: Only for the built-in database.}

    NewAuthenticator:
      type: object
      required: [mechanism]
      properties:
        mechanism: {type: string}
        backend: {type: string}
        user_id_type: {type: string, enum: [username, clientid], x-go-type: string}
        enable: {type: boolean, x-go-type-skip-optional-pointer: false}

    BackendStatus:
      type: object
      required: [status, node_metrics]
      properties:
        status: {type: string, enum: [connected, disconnected], x-go-type: string}
        node_metrics: {type: array, items: {type: object}, description: Always empty.}

    User:
      type: object
      required: [user_id, is_superuser]
      properties:
        user_id: {type: string}
        is_superuser: {type: boolean}

    Users:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/User'}}
        meta: {$ref: '#/components/schemas/Meta'}

    NewUser:
      type: object
      required: [user_id, password]
      properties:
        user_id: {type: string, minLength: 1}
        password: {type: string, minLength: 1, format: password}
        is_superuser: {type: boolean}

    UserUpdate:
      type: object
      required: [password]
      properties:
        password: {type: string, minLength: 1, format: password}
        is_superuser: {type: boolean, description: 'If it is absent, the flag is unchanged.', x-go-type-skip-optional-pointer: false}

    AccessRule:
      type: object
      x-strict: true
      required: [permission, action, topic]
      properties:
        permission: {type: string, enum: [allow, deny], x-go-type: string}
        action: {type: string, enum: [publish, subscribe, all], x-go-type: string}
        topic: {type: string, description: 'A topic filter, which may have placeholders such as `${username}`. After `eq `, it is compared as text.'}
        qos: {type: array, items: {type: integer}, description: 'Only `[0, 1, 2]` is accepted.', x-go-type-skip-optional-pointer: false}
        retain: {description: '`all`, or `false` for an allow rule that excludes retained messages. If it is absent, a stored rule for the topic keeps its `false`.'}

    UserRules:
      type: object
      required: [username, rules]
      properties:
        username: {type: string, minLength: 1}
        rules: {type: array, items: {$ref: '#/components/schemas/AccessRule'}}

    UserRulesPage:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/UserRules'}}
        meta: {$ref: '#/components/schemas/Meta'}

    ClientRulesPage:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, maxItems: 0, items: {type: object}}
        meta: {$ref: '#/components/schemas/Meta'}

    CommonRules:
      type: object
      required: [rules]
      properties:
        rules: {type: array, items: {$ref: '#/components/schemas/AccessRule'}}

    RuleList:
      type: object
      required: [rules]
      properties:
        username: {type: string, description: 'If it is present, it must equal the name in the path.'}
        rules: {type: array, items: {$ref: '#/components/schemas/AccessRule'}}

    Source:
      type: object
      required: [type, enable]
      properties:
        type: {type: string}
        enable: {type: boolean}

    Sources:
      type: object
      required: [sources]
      properties:
        sources: {type: array, items: {$ref: '#/components/schemas/Source'}}

    SourceChange:
      type: object
      required: [type]
      properties:
        type: {type: string}
        enable: {type: boolean, description: The default is `true`., x-go-type-skip-optional-pointer: false}

    CacheSettings:
      type: object
      x-strict: true
      properties:
        enable: {type: boolean, x-go-type-skip-optional-pointer: false}
        max_size: {type: integer, minimum: 1, x-go-type-skip-optional-pointer: false}
        ttl: {type: string, description: 'A duration, such as `1m`.'}

    Settings:
      type: object
      properties:
        no_match:
          type: string
          enum: [allow, deny]
          description: |-
            `mqtt.acl_nomatch`. Its default, `auto`, is shown as `deny` if the common rules have an allow rule, and otherwise as
            `allow`. Sending `allow` back keeps `auto`.
          x-go-type: string
        deny_action: {type: string, enum: [ignore, disconnect], x-go-type: string}
        cache: {$ref: '#/components/schemas/CacheSettings'}

    RuleAction:
      description: >-
        A sink as `TYPE:NAME`, or an object whose `function` is `console` or `republish`. The `args` of `republish` are
        `topic`, `payload`, `qos`, `retain`, `user_properties`, `mqtt_properties` and `direct_dispatch`.
      x-go-type: interface{}
      oneOf: [{type: string}, {type: object, required: [function], properties: {function: {type: string}, args: {type: object}}}]

    NewRule:
      type: object
      required: [sql]
      properties:
        id: {type: string, description: A missing ID is generated.}
        sql: {type: string}
        enable: {type: boolean, description: The default is `true`., x-go-type-skip-optional-pointer: false}
        description: {type: string}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}}

    RuleChange:
      type: object
      description: An omitted field keeps its value. A new rule needs `sql`, and is enabled by default.
      properties:
        id: {type: string, description: It is ignored.}
        sql: {type: string, x-go-type-skip-optional-pointer: false}
        enable: {type: boolean, x-go-type-skip-optional-pointer: false}
        description: {type: string, x-go-type-skip-optional-pointer: false}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}, x-go-type-skip-optional-pointer: false}

    Rule:
      type: object
      required: [id, name, enable, description, sql, from, actions]
      properties:
        id: {type: string}
        name: {type: string, description: Equal to `id`.}
        enable: {type: boolean}
        description: {type: string}
        sql: {type: string}
        from: {type: array, items: {type: string}}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}}

    Rules:
      type: object
      required: [data, meta]
      properties:
        data: {type: array, items: {$ref: '#/components/schemas/Rule'}}
        meta: {$ref: '#/components/schemas/Meta'}

    RuleCounters:
      type: object
      description: >-
        `matched` counts the inputs that match the FROM clause, `failed.exception` errors, and `failed.no_result` inputs
        without rows. Rates are per second.
      required: [matched, passed, failed, failed.exception, failed.no_result, actions.total, actions.success, actions.failed, matched.rate, matched.rate.last5m, matched.rate.max]
      properties:
        matched: {type: integer, format: int64}
        passed: {type: integer, format: int64}
        failed: {type: integer, format: int64}
        failed.exception: {type: integer, format: int64}
        failed.no_result: {type: integer, format: int64}
        actions.total: {type: integer, format: int64}
        actions.success: {type: integer, format: int64}
        actions.failed: {type: integer, format: int64}
        matched.rate: {type: number, format: double}
        matched.rate.last5m: {type: number, format: double}
        matched.rate.max: {type: number, format: double}

    NodeRuleCounters:
      type: object
      required: [node, metrics]
      properties:
        node: {type: string}
        metrics: {$ref: '#/components/schemas/RuleCounters'}

    RuleMetrics:
      type: object
      required: [id, metrics, node_metrics]
      properties:
        id: {type: string}
        metrics: {$ref: '#/components/schemas/RuleCounters'}
        node_metrics: {type: array, items: {$ref: '#/components/schemas/NodeRuleCounters'}}

    Integration:
      type: object
      description: >-
        A connector or an action, with the fields that EMQX has for its type. Fields that only tune EMQX are stored and have no effect.
        `enable: false`, `local_topic`, `fallback_actions`, `static_clientids`, Kafka's headers and certificate files get 400.
      x-go-type: map[string]interface{}
      additionalProperties: true
      properties:
        type: {type: string, description: '`http`, `influxdb`, `kafka_producer`, `mqtt`, `mysql`, `pgsql` or `timescale`. A PUT ignores it.'}
        name: {type: string, description: A PUT ignores it.}
        enable: {type: boolean}
        description: {type: string}
        connector: {type: string, description: The name of an action's connector.}
        parameters: {type: object, additionalProperties: true}
        status: {type: string, description: 'In a response, `connected` or `disconnected`. A connector is connected if its server accepts a TCP connection, unless all of its actions fail.'}
        status_reason: {type: string, description: 'In a response, why an action fails.'}
        actions: {type: array, items: {type: string}, description: 'In a response, the actions that use a connector.'}
        rules: {type: array, items: {type: string}, description: 'In a response, the rules that use an action.'}

    Bridge:
      type: object
      required: [type, name, enable, status]
      properties:
        type: {type: string}
        name: {type: string}
        enable: {type: boolean}
        status: {type: string, enum: [connected, disconnected], x-go-type: string}

    BridgeCounters:
      type: object
      required: [queuing, success, failed, dropped]
      properties:
        queuing: {type: integer, format: int64}
        success: {type: integer, format: int64}
        failed: {type: integer, format: int64, description: Dead letters.}
        dropped: {type: integer, format: int64}

    BridgeMetrics:
      type: object
      required: [metrics]
      properties:
        metrics: {$ref: '#/components/schemas/BridgeCounters'}

  examples:
    v5.not_implemented:
      value:
        {code: NOT_IMPLEMENTED, message: Lacewing does not implement GET /api/v5/listeners; docs/guides/emqx.md lists the
            operations that it serves}
    v5.get_status:
      value: {node_name: emqx@127.0.0.1, rel_vsn: v5.8.9, broker_status: started, app_status: running}
    v5.log_in.request:
      value: {username: admin, password: public}
    v5.log_in:
      value: {token: TOKEN, version: 5.8.9, license: {edition: ce}}
    v5.log_in_refused.request:
      value: {username: nobody, password: wrong}
    v5.log_in_refused:
      value: {code: BAD_USERNAME_OR_PWD, message: wrong username or password}
    v5.change_pwd_refused.request:
      value: {old_pwd: wrong, new_pwd: correct-horse}
    v5.change_pwd_refused:
      value: {code: ERROR_PWD_NOT_MATCH, message: the old password is wrong}
    v5.list_nodes:
      value:
        - {node: emqx@127.0.0.1, node_status: running, role: core, version: 5.8.9, edition: Opensource, uptime: 86400000,
          connections: 0, live_connections: 0, load1: 0.4, load5: 0.3, load15: 0.2, max_fds: 65536, memory_total: 7.60G,
          memory_used: 91.20M, process_available: 262144, process_used: 47, otp_release: 26.2.5}
    v5.unauthorized:
      value:
        {code: AUTHORIZATION_HEADER_ERROR, message: the request has no Authorization header with Basic credentials or a
            Bearer token}
    v5.get_stats:
      value:
        - {node: emqx@127.0.0.1, channels.count: 0, channels.max: 0, connections.count: 0, connections.max: 0, sessions.count: 0,
          sessions.max: 0, live_connections.count: 0, live_connections.max: 0, subscriptions.count: 0, subscriptions.max: 0,
          suboptions.count: 0, suboptions.max: 0, subscribers.count: 0, subscribers.max: 0, subscriptions.shared.count: 0,
          subscriptions.shared.max: 0, topics.count: 0, topics.max: 0, retained.count: 0, retained.max: 0, delayed.count: 0,
          delayed.max: 0}
    v5.get_metrics:
      value:
        {bytes.received: 0, messages.received: 0, messages.sent: 0, messages.acked: 0, messages.delayed: 0, packets.subscribe.received: 0,
          packets.connack.sent: 0, client.connected: 0, client.disconnected: 0, client.authenticate: 0, client.auth.anonymous: 0,
          client.subscribe: 0, client.unsubscribe: 0, client.authorize: 0, authorization.deny: 0, session.created: 0, session.discarded: 0}
    v5.get_current:
      value:
        {connections: 0, live_connections: 0, subscriptions: 0, shared_subscriptions: 0, topics: 0, retained_msg_count: 0,
          received_msg_rate: 0, sent_msg_rate: 0, dropped_msg_rate: 0}
    v5.list_alarms:
      value: {data: [], meta: {page: 1, limit: 100, count: 0, hasnext: false}}
    v5.get_prometheus:
      value: "# TYPE emqx_live_connections_count gauge\nemqx_live_connections_count 0\n"
    v5.publish.request:
      value:
        topic: cmd/7
        payload: stop
        qos: 1
        properties:
          content_type: text/plain
          user_properties: {origin: scada}
    v5.publish:
      value: {id: 0006283C5B1E4A70F4450000072B0000}
    v5.publish_unmatched.request:
      value: {topic: nobody/7, payload: c3RvcA==, payload_encoding: base64}
    v5.publish_unmatched:
      value: {reason_code: 16, message: no_matching_subscribers}
    v5.publish_wildcard.request:
      value: {topic: cmd/#, payload: ''}
    v5.publish_wildcard:
      value: {reason_code: 144, message: topic_name_invalid}
    v5.publish_bulk.request:
      value: [{topic: cmd/7, payload: stop, qos: 1}, {topic: nobody/7, payload: stop}]
    v5.publish_bulk:
      value: [{id: 0006283C5B1E4A70F4450000072B0000}, {reason_code: 16, message: no_matching_subscribers}]
    v5.list_clients:
      value:
        data:
        - clientid: pump-7
          username: pump
          node: emqx@127.0.0.1
          connected: true
          ip_address: 127.0.0.1
          port: 50412
          listener: tcp:external
          proto_name: MQTT
          proto_ver: 4
          keepalive: 60
          clean_start: true
          expiry_interval: 0
          is_persistent: false
          is_bridge: false
          durable: false
          mountpoint: null
          client_attrs: {}
          created_at: '2027-03-01T09:15:02.120+00:00'
          connected_at: '2027-03-01T09:15:02.120+00:00'
          subscriptions_cnt: 1
          subscriptions_max: infinity
          inflight_cnt: 0
          inflight_max: 32
          awaiting_rel_cnt: 0
          awaiting_rel_max: 100
          mqueue_len: 0
          mqueue_max: 1000
          mqueue_dropped: 0
          recv_oct: 38
          recv_cnt: 2
          recv_pkt: 2
          recv_msg: 0
          send_oct: 9
          send_cnt: 2
          send_pkt: 2
          send_msg: 0
        meta: {page: 1, limit: 100, count: 1, hasnext: false}
    v5.list_clients_unsupported:
      value: {code: BAD_REQUEST, message: Lacewing does not implement the parameter proto_ver}
    v5.get_client:
      value:
        clientid: pump-7
        username: pump
        node: emqx@127.0.0.1
        connected: true
        ip_address: 127.0.0.1
        port: 50412
        listener: tcp:external
        proto_name: MQTT
        proto_ver: 4
        keepalive: 60
        clean_start: true
        expiry_interval: 0
        is_persistent: false
        is_bridge: false
        durable: false
        mountpoint: null
        client_attrs: {}
        created_at: '2027-03-01T09:15:02.120+00:00'
        connected_at: '2027-03-01T09:15:02.120+00:00'
        subscriptions_cnt: 1
        subscriptions_max: infinity
        inflight_cnt: 0
        inflight_max: 32
        awaiting_rel_cnt: 0
        awaiting_rel_max: 100
        mqueue_len: 0
        mqueue_max: 1000
        mqueue_dropped: 0
        recv_oct: 38
        recv_cnt: 2
        recv_pkt: 2
        recv_msg: 0
        send_oct: 9
        send_cnt: 2
        send_pkt: 2
        send_msg: 0
    v5.get_client_unknown:
      value: {code: CLIENTID_NOT_FOUND, message: client "nobody" does not exist}
    v5.list_client_subscriptions:
      value: [{clientid: pump-7, topic: cmd/#, qos: 1, nl: 0, rap: 0, rh: 0, node: emqx@127.0.0.1, durable: false}]
    v5.kick_clients.request:
      value: [pump-7, nobody]
    v5.subscribe_one.request:
      value: {topic: news, qos: 1}
    v5.subscribe_one:
      value: {clientid: pump-7, topic: news, qos: 1, nl: 0, rap: 0, rh: 0, node: emqx@127.0.0.1, durable: false}
    v5.unsubscribe_one.request:
      value: {topic: cmd/#}
    v5.subscribe.request:
      value: [{topic: $share/pumps/jobs/#, qos: 1, rap: 1}]
    v5.subscribe:
      value:
        - {clientid: pump-7, topic: $share/pumps/jobs/#, qos: 1, nl: 0, rap: 1, rh: 0, node: emqx@127.0.0.1, durable: false}
    v5.unsubscribe.request:
      value: [{topic: cmd/#}]
    v5.list_subscriptions:
      value:
        data:
        - {clientid: pump-7, topic: cmd/#, qos: 1, nl: 0, rap: 0, rh: 0, node: emqx@127.0.0.1, durable: false}
        meta: {page: 1, limit: 100, count: 1, hasnext: false}
    v5.list_topics:
      value: {data: [{topic: cmd/#, node: emqx@127.0.0.1}], meta: {page: 1, limit: 100, count: 1, hasnext: false}}
    v5.list_bans:
      value:
        data:
        - {as: clientid, who: pump-9, by: mgmt_api, reason: '', at: '2027-03-01T09:15:02+00:00', until: infinity}
        meta: {page: 1, limit: 100, count: 1, hasnext: false}
    v5.create_ban.request:
      value: {as: clientid, who: pump-9}
    v5.create_ban:
      value: {as: clientid, who: pump-9, by: mgmt_api, reason: '', at: '2027-03-01T09:15:02+00:00', until: infinity}
    v5.list_retained:
      value:
        data:
          - {msgid: 5D41402ABC4B2A76B9719D911017C592, topic: state/pump-7, qos: 1, publish_at: '2027-03-01T09:15:02.120+00:00',
            from_clientid: http, from_username: ''}
        meta: {page: 1, limit: 100, count: 1, hasnext: false}
    v5.get_retained:
      value: {topic: state/pump-7, qos: 1, payload: b24=, publish_at: '2027-03-01T09:15:02.120+00:00'}
    v5.list_authenticators:
      value:
        - {id: 'password_based:built_in_database', mechanism: password_based, backend: built_in_database, enable: true,
          user_id_type: username}
    v5.create_authenticator.request:
      value: {mechanism: password_based, backend: built_in_database, user_id_type: username}
    v5.create_authenticator:
      value:
        {id: 'password_based:built_in_database', mechanism: password_based, backend: built_in_database, enable: true, user_id_type: username}
    v5.get_authenticator:
      value:
        {id: 'password_based:built_in_database', mechanism: password_based, backend: built_in_database, enable: true, user_id_type: username}
    v5.get_authenticator_status:
      value: {status: connected, node_metrics: []}
    v5.list_users:
      value: {data: [{user_id: pump, is_superuser: false}], meta: {page: 1, limit: 100, count: 1, hasnext: false}}
    v5.import_users.request:
      value: [{user_id: pump, password: correct-horse, is_superuser: false}]
    v5.import_users:
      value: {total: 1, success: 1, override: 0, skipped: 0, failed: 0}
    v5.create_user.request:
      value: {user_id: pump, password: correct-horse}
    v5.create_user:
      value: {user_id: pump, is_superuser: false}
    v5.create_user_again.request:
      value: {user_id: pump, password: other}
    v5.create_user_again:
      value: {code: ALREADY_EXISTS, message: user "pump" already exists}
    v5.get_user:
      value: {user_id: pump, is_superuser: false}
    v5.update_user.request:
      value: {password: battery-staple, is_superuser: true}
    v5.update_user:
      value: {user_id: pump, is_superuser: true}
    v5.list_user_rules:
      value:
        data:
        - username: pump
          rules:
          - {permission: allow, action: publish, topic: 'dev/${username}/#'}
          - {permission: deny, action: all, topic: '#'}
        meta: {page: 1, limit: 100, count: 1, hasnext: false}
    v5.create_user_rules.request:
      value:
        - username: pump
          rules:
          - {permission: allow, action: publish, topic: 'dev/${username}/#'}
          - {permission: deny, action: all, topic: '#'}
    v5.get_user_rules:
      value:
        username: pump
        rules:
        - {permission: allow, action: publish, topic: 'dev/${username}/#'}
        - {permission: deny, action: all, topic: '#'}
    v5.put_user_rules.request:
      value:
        username: pump
        rules:
        - {permission: allow, action: publish, topic: 'dev/${username}/#'}
        - {permission: deny, action: all, topic: '#'}
    v5.put_common_rules.request:
      value: {rules: [{permission: allow, action: subscribe, topic: 'cmd/${clientid}/#'}]}
    v5.get_common_rules:
      value: {rules: [{permission: allow, action: subscribe, topic: 'cmd/${clientid}/#'}]}
    v5.list_client_rules:
      value: {data: [], meta: {page: 1, limit: 100, count: 0, hasnext: false}}
    v5.list_sources:
      value: {sources: [{type: built_in_database, enable: true}, {type: file, enable: true}]}
    v5.create_source.request:
      value: {type: built_in_database, enable: true}
    v5.get_source:
      value: {type: built_in_database, enable: true}
    v5.disable_source.request:
      value: {type: built_in_database, enable: false}
    v5.get_source_status:
      value: {status: connected, node_metrics: []}
    v5.get_settings:
      value: {no_match: allow, deny_action: ignore, cache: {enable: true, max_size: 32, ttl: 1m}}
    v5.update_settings.request:
      value: {no_match: deny}
    v5.update_settings:
      value: {no_match: deny, deny_action: ignore, cache: {enable: true, max_size: 32, ttl: 1m}}
    v5.list_rules:
      value:
        data:
        - id: hot
          name: hot
          enable: true
          description: ''
          sql: SELECT payload FROM "temp/#" WHERE payload.c > 80
          from: [temp/#]
          actions:
          - function: republish
            args:
              topic: alarm
              qos: 1
              retain: ${retain}
              payload: ${payload}
              user_properties: ${user_properties}
              mqtt_properties: {}
              direct_dispatch: false
        meta: {page: 1, limit: 100, count: 1, hasnext: false}
    v5.create_rule.request:
      value:
        id: hot
        sql: SELECT payload FROM "temp/#" WHERE payload.c > 80
        actions:
        - function: republish
          args: {topic: alarm, qos: 1}
    v5.create_rule:
      value:
        id: hot
        name: hot
        enable: true
        description: ''
        sql: SELECT payload FROM "temp/#" WHERE payload.c > 80
        from: [temp/#]
        actions:
        - function: republish
          args:
            topic: alarm
            qos: 1
            retain: ${retain}
            payload: ${payload}
            user_properties: ${user_properties}
            mqtt_properties: {}
            direct_dispatch: false
    v5.get_rule:
      value:
        id: hot
        name: hot
        enable: true
        description: ''
        sql: SELECT payload FROM "temp/#" WHERE payload.c > 80
        from: [temp/#]
        actions:
        - function: republish
          args:
            topic: alarm
            qos: 1
            retain: ${retain}
            payload: ${payload}
            user_properties: ${user_properties}
            mqtt_properties: {}
            direct_dispatch: false
    v5.put_rule.request:
      value: {sql: SELECT payload FROM "temp/#" WHERE payload.c > 80, actions: ['http:alerts', {function: console}]}
    v5.put_rule:
      value:
        id: hot
        name: hot
        enable: true
        description: ''
        sql: SELECT payload FROM "temp/#" WHERE payload.c > 80
        from: [temp/#]
        actions:
        - http:alerts
        - {function: console}
    v5.get_rule_metrics:
      value:
        id: hot
        metrics: {matched: 0, passed: 0, failed: 0, failed.exception: 0, failed.no_result: 0, actions.total: 0, actions.success: 0,
          actions.failed: 0, matched.rate: 0, matched.rate.last5m: 0, matched.rate.max: 0}
        node_metrics:
        - node: emqx@127.0.0.1
          metrics: {matched: 0, passed: 0, failed: 0, failed.exception: 0, failed.no_result: 0, actions.total: 0, actions.success: 0,
            actions.failed: 0, matched.rate: 0, matched.rate.last5m: 0, matched.rate.max: 0}
    v5.list_connectors:
      value: [{type: http, name: backend, enable: true, status: connected, actions: [], url: 'http://backend.example/alerts', headers: {authorization: '******'}}]
    v5.create_connector.request:
      value: {type: http, name: backend, url: 'http://backend.example/alerts', headers: {authorization: 'Bearer secret'}}
    v5.create_connector:
      value: {type: http, name: backend, enable: true, status: connected, actions: [], url: 'http://backend.example/alerts', headers: {authorization: '******'}}
    v5.get_connector:
      value: {type: http, name: backend, enable: true, status: connected, actions: [], url: 'http://backend.example/alerts', headers: {authorization: '******'}}
    v5.put_connector.request:
      value: {url: 'http://backend.example/alerts', headers: {authorization: '******'}, description: Alerts}
    v5.put_connector:
      value: {type: http, name: backend, enable: true, status: connected, actions: [], url: 'http://backend.example/alerts', headers: {authorization: '******'}, description: Alerts}
    v5.list_actions:
      value: [{type: http, name: backend, enable: true, status: connected, rules: [], connector: backend, parameters: {method: post, body: '${payload}'}}]
    v5.create_action.request:
      value: {type: http, name: backend, connector: backend, parameters: {method: post, body: '${payload}'}}
    v5.create_action:
      value: {type: http, name: backend, enable: true, status: connected, rules: [], connector: backend, parameters: {method: post, body: '${payload}'}}
    v5.get_action:
      value: {type: http, name: backend, enable: true, status: connected, rules: [], connector: backend, parameters: {method: post, body: '${payload}'}}
    v5.put_action.request:
      value: {connector: backend, parameters: {method: post, body: '${payload}'}, description: Alerts}
    v5.put_action:
      value: {type: http, name: backend, enable: true, status: connected, rules: [], connector: backend, parameters: {method: post, body: '${payload}'}, description: Alerts}
    v5.list_bridges:
      value: [{type: http, name: alerts, enable: true, status: connected}]
    v5.get_bridge_metrics:
      value: {metrics: {queuing: 0, success: 0, failed: 0, dropped: 0}}

openapi: '3.0.3'

info:
  title: Lacewing REST API v4
  version: '4.4.19'
  license: {name: Apache-2.0}
  description: |
    The operations of the EMQX 4 management API that programs use most. Every other path below `/api/v4` returns 501.

    * Authenticate with HTTP Basic. The API listener accepts API keys and admin users. The dashboard listener accepts only admin users.
    * Success is `{"code": 0}`, with the result in `data`. An error of an operation also has status 200, with `{"code": NUMBER, "message": TEXT}`. The codes are 108 (invalid parameter), 112 (unknown client), 115 (no valid topic), 400 (invalid rule or resource), 404 (unknown rule) and 102 (any other error).
    * A trailing slash, the Content-Type, and unknown parameters and fields are ignored. A filter of EMQX that Lacewing does not implement (`x-unsupported-parameters`) gets the code 108.
    * A number or a Boolean in a request body may be written as a string. A field that is `null` counts as absent.
    * Lists cover the cluster. The response header `X-Cluster-Partial` lists nodes that did not respond and are missing from the result.
    * Times are in the node's time zone.

servers:
  - {url: /api/v4, description: 'The listener that served this document: API (8081 or 8080) or dashboard (18083).'}

tags:
  - {name: Messages, description: 'Publishing, subscribing and unsubscribing.'}
  - {name: Clients, description: 'Connected and offline clients, and their subscriptions.'}
  - {name: Nodes, description: Cluster nodes and their metrics.}
  - {name: Users, description: The device users of the plugin `auth_username`.}
  - {name: Access, description: Access rules (ACL) of users.}
  - {name: Rules, description: SQL rules and the resources to which they write.}

security: [{application: []}, {adminUser: []}]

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
  - id: v4.not_implemented
    method: GET
    path: api/v4/plugins
    status: 501
    response: v4.not_implemented

paths:
  /mqtt/publish:
    post:
      operationId: publish
      x-required-role: publisher
      x-leased: true
      x-max-body-follows: max_packet_size
      x-audit: never
      tags: [Messages]
      summary: Publish a message
      description: >-
        It succeeds whether or not a subscription matches. Invalid topics are skipped, and the code is 115 if no topic
        is valid.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Message'}
            examples:
              v4.publish.request: {$ref: '#/components/examples/v4.publish.request'}
              v4.publish_wildcard.request: {$ref: '#/components/examples/v4.publish_wildcard.request'}
      responses:
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.publish: {$ref: '#/components/examples/v4.publish'}
                v4.publish_wildcard: {$ref: '#/components/examples/v4.publish_wildcard'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.publish
          method: POST
          path: api/v4/mqtt/publish
          request: v4.publish.request
          status: 200
          response: v4.publish
        - id: v4.publish_wildcard
          method: POST
          path: api/v4/mqtt/publish
          request: v4.publish_wildcard.request
          status: 200
          response: v4.publish_wildcard

  /mqtt/publish_batch:
    post:
      operationId: publish_batch
      x-required-role: publisher
      x-leased: true
      x-max-body-follows: max_packet_size
      x-redact: false
      x-audit: never
      tags: [Messages]
      summary: Publish several messages
      description: 'Each message is published separately, and has its own code in the result.'
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: array, items: {$ref: '#/components/schemas/Message'}}
            examples:
              v4.publish_batch.request: {$ref: '#/components/examples/v4.publish_batch.request'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BatchResult'}
              examples:
                v4.publish_batch: {$ref: '#/components/examples/v4.publish_batch'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.publish_batch
          method: POST
          path: api/v4/mqtt/publish_batch
          request: v4.publish_batch.request
          status: 200
          response: v4.publish_batch

  /mqtt/subscribe:
    post:
      operationId: subscribe
      x-required-role: operator
      x-redact: false
      x-audit: request
      tags: [Messages]
      summary: Subscribe a client
      description: An unknown client gets the code 112.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewSubscription'}
            examples:
              v4.subscribe.request: {$ref: '#/components/examples/v4.subscribe.request'}
      responses:
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.subscribe: {$ref: '#/components/examples/v4.subscribe'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.subscribe
          method: POST
          path: api/v4/mqtt/subscribe
          request: v4.subscribe.request
          status: 200
          response: v4.subscribe
          given: [client]

  /mqtt/unsubscribe:
    post:
      operationId: unsubscribe
      x-required-role: operator
      x-audit: request
      tags: [Messages]
      summary: Unsubscribe a client
      description: An unknown client gets the code 112.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Unsubscription'}
            examples:
              v4.unsubscribe.request: {$ref: '#/components/examples/v4.unsubscribe.request'}
      responses:
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.unsubscribe: {$ref: '#/components/examples/v4.unsubscribe'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.unsubscribe
          method: POST
          path: api/v4/mqtt/unsubscribe
          request: v4.unsubscribe.request
          status: 200
          response: v4.unsubscribe
          given: [client]

  /clients:
    get:
      operationId: list_clients
      x-required-role: viewer
      x-redact: false
      x-unsupported-parameters: [clean_start, proto_ver, proto_name, zone, _gte_*, _lte_*]
      tags: [Clients]
      summary: List connected and offline clients
      description: A client must pass every filter. The list is sorted by node and client ID.
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: clientid, in: query, description: 'An exact client ID. If the parameter is repeated, any value matches.', schema: {type: array, items: {type: string}}}
        - {name: username, in: query, description: 'An exact username. If the parameter is repeated, any value matches.', schema: {type: array, items: {type: string}}}
        - {name: _like_clientid, in: query, description: Text that the client ID contains., schema: {type: string}}
        - {name: _like_username, in: query, description: Text that the username contains., schema: {type: string}}
        - {name: conn_state, in: query, description: The state of the connection., schema: {type: string, enum: [connected, disconnected], x-go-type: string}}
        - {name: node, in: query, description: The node of the session., schema: {type: string}}
        - {name: ip_address, in: query, description: The address of a connected client., schema: {type: string}}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClientPage'}
              examples:
                v4.list_clients: {$ref: '#/components/examples/v4.list_clients'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_clients
          method: GET
          path: api/v4/clients
          query: {_like_clientid: pump}
          status: 200
          response: v4.list_clients
          given: [client]

  '/clients/{clientid}':
    get:
      operationId: get_client
      x-leased: true
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: Get a client
      description: The array is empty if the client does not exist.
      parameters:
        - {$ref: '#/components/parameters/clientid'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClientList'}
              examples:
                v4.get_client: {$ref: '#/components/examples/v4.get_client'}
                v4.get_client_unknown: {$ref: '#/components/examples/v4.get_client_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.get_client
          method: GET
          path: api/v4/clients/pump-7
          status: 200
          response: v4.get_client
          given: [client]
        - id: v4.get_client_unknown
          method: GET
          path: api/v4/clients/nobody
          status: 200
          response: v4.get_client_unknown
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
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.kick_client: {$ref: '#/components/examples/v4.kick_client'}
                v4.kick_client_unknown: {$ref: '#/components/examples/v4.kick_client_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.kick_client
          method: DELETE
          path: api/v4/clients/pump-7
          status: 200
          response: v4.kick_client
          given: [client]
        - id: v4.kick_client_unknown
          method: DELETE
          path: api/v4/clients/nobody
          status: 200
          response: v4.kick_client_unknown

  '/clients/username/{username}':
    get:
      operationId: list_clients_of_user
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: List the clients of a username
      description: The array is not paged. A user that has more clients than `management.max_row_limit` gets the code 108.
      parameters:
        - {$ref: '#/components/parameters/username'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClientList'}
              examples:
                v4.list_clients_of_user: {$ref: '#/components/examples/v4.list_clients_of_user'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_clients_of_user
          method: GET
          path: api/v4/clients/username/pump
          status: 200
          response: v4.list_clients_of_user
          given: [client]

  /subscriptions:
    get:
      operationId: list_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: List subscriptions
      description: A subscription must pass every filter.
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: clientid, in: query, description: An exact client ID., schema: {type: string}}
        - {name: topic, in: query, description: An exact filter. A shared subscription matches with or without its prefix., schema: {type: string}}
        - {name: qos, in: query, description: The QoS., schema: {type: integer, minimum: 0, maximum: 2, x-go-type-skip-optional-pointer: false}, x-go-type-skip-optional-pointer: false}
        - {name: node, in: query, description: The node of the session., schema: {type: string}}
        - {name: share, in: query, description: The group of a shared subscription., schema: {type: string}}
        - {name: _match_topic, in: query, description: 'A filter that the subscription''s filter, taken as a topic name, must match.', schema: {type: string}}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SubscriptionPage'}
              examples:
                v4.list_subscriptions: {$ref: '#/components/examples/v4.list_subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_subscriptions
          method: GET
          path: api/v4/subscriptions
          query: {clientid: pump-7}
          status: 200
          response: v4.list_subscriptions
          given: [client]

  /nodes:
    get:
      operationId: list_nodes
      x-required-role: viewer
      tags: [Nodes]
      summary: List the nodes
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeList'}
              examples:
                v4.list_nodes: {$ref: '#/components/examples/v4.list_nodes'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_nodes
          method: GET
          path: api/v4/nodes
          status: 200
          response: v4.list_nodes
        - id: v4.unauthorized
          method: GET
          path: api/v4/nodes
          status: 401
          response: v4.unauthorized

  '/nodes/{node}':
    get:
      operationId: get_node
      x-required-role: viewer
      tags: [Nodes]
      summary: Get a node
      parameters:
        - {$ref: '#/components/parameters/node_name'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeResult'}
              examples:
                v4.get_node: {$ref: '#/components/examples/v4.get_node'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.get_node
          method: GET
          path: api/v4/nodes/emqx@127.0.0.1
          status: 200
          response: v4.get_node

  /brokers:
    get:
      operationId: list_brokers
      x-required-role: viewer
      tags: [Nodes]
      summary: List the nodes' releases and uptimes
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BrokerList'}
              examples:
                v4.list_brokers: {$ref: '#/components/examples/v4.list_brokers'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_brokers
          method: GET
          path: api/v4/brokers
          status: 200
          response: v4.list_brokers

  '/brokers/{node}':
    get:
      operationId: get_broker
      x-required-role: viewer
      tags: [Nodes]
      summary: Get a node's release and uptime
      parameters:
        - {$ref: '#/components/parameters/node_name'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BrokerResult'}
              examples:
                v4.get_broker: {$ref: '#/components/examples/v4.get_broker'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.get_broker
          method: GET
          path: api/v4/brokers/emqx@127.0.0.1
          status: 200
          response: v4.get_broker

  /emqx_prometheus:
    get:
      operationId: get_prometheus
      x-required-role: viewer
      x-redact: false
      x-public-metrics: true
      tags: [Nodes]
      summary: Get this node's gauges and counters
      description: It needs no credentials if `management.public_metrics` is on.
      parameters:
        - {name: type, in: query, description: 'With `prometheus`, the response has the Prometheus text format.', schema: {type: string}}
      responses:
        '200':
          description: The metrics.
          content:
            text/plain:
              schema: {type: string}
              examples:
                v4.get_prometheus: {$ref: '#/components/examples/v4.get_prometheus'}
            application/json:
              schema: {$ref: '#/components/schemas/MetricGroups'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.get_prometheus
          method: GET
          path: api/v4/emqx_prometheus
          query: {type: prometheus}
          status: 200
          response: v4.get_prometheus
          mediaType: text/plain

  /auth_username:
    get:
      operationId: list_users
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      x-unsupported-parameters: [username]
      tags: [Users]
      summary: List device users
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
        - {name: _like_username, in: query, description: Text that the name contains., schema: {type: string}}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UserPage'}
              examples:
                v4.list_users: {$ref: '#/components/examples/v4.list_users'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotLoaded'}
      x-lacewing-examples:
        - id: v4.list_users
          method: GET
          path: api/v4/auth_username
          query: {_like_username: pump}
          status: 200
          response: v4.list_users
          given: [auth_username]
          before: [v4.create_user]
          after: [v4.delete_user]
    post:
      operationId: create_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Users]
      summary: Add device users
      description: 'The body is one user or an array, whose elements are added separately.'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewUsers'}
            examples:
              v4.create_user.request: {$ref: '#/components/examples/v4.create_user.request'}
              v4.create_user_again.request: {$ref: '#/components/examples/v4.create_user_again.request'}
              v4.create_users.request: {$ref: '#/components/examples/v4.create_users.request'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UsersAdded'}
              examples:
                v4.create_user: {$ref: '#/components/examples/v4.create_user'}
                v4.create_user_again: {$ref: '#/components/examples/v4.create_user_again'}
                v4.create_users: {$ref: '#/components/examples/v4.create_users'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotLoaded'}
      x-lacewing-examples:
        - id: v4.create_user
          method: POST
          path: api/v4/auth_username
          request: v4.create_user.request
          status: 200
          response: v4.create_user
          given: [auth_username]
          after: [v4.delete_user]
        - id: v4.create_user_again
          method: POST
          path: api/v4/auth_username
          request: v4.create_user_again.request
          status: 200
          response: v4.create_user_again
          given: [auth_username]
          before: [v4.create_user]
          after: [v4.delete_user]
        - id: v4.create_users
          method: POST
          path: api/v4/auth_username
          request: v4.create_users.request
          status: 200
          response: v4.create_users
          given: [auth_username]
          before: [v4.create_user]
          after: [v4.delete_user]

  '/auth_username/{username}':
    get:
      operationId: get_user
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Users]
      summary: Get a device user
      description: '`data` is empty if the user does not exist.'
      parameters:
        - {$ref: '#/components/parameters/username'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UserResult'}
              examples:
                v4.get_user: {$ref: '#/components/examples/v4.get_user'}
                v4.get_user_unknown: {$ref: '#/components/examples/v4.get_user_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotLoaded'}
      x-lacewing-examples:
        - id: v4.get_user
          method: GET
          path: api/v4/auth_username/pump
          status: 200
          response: v4.get_user
          given: [auth_username]
          before: [v4.create_user]
          after: [v4.delete_user]
        - id: v4.get_user_unknown
          method: GET
          path: api/v4/auth_username/nobody
          status: 200
          response: v4.get_user_unknown
          given: [auth_username]
    put:
      operationId: update_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Users]
      summary: Change the password of a device user
      description: An unknown user gets the code 102.
      parameters:
        - {$ref: '#/components/parameters/username'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewPassword'}
            examples:
              v4.update_user.request: {$ref: '#/components/examples/v4.update_user.request'}
      responses:
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.update_user: {$ref: '#/components/examples/v4.update_user'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotLoaded'}
      x-lacewing-examples:
        - id: v4.update_user
          method: PUT
          path: api/v4/auth_username/pump
          request: v4.update_user.request
          status: 200
          response: v4.update_user
          given: [auth_username]
          before: [v4.create_user]
          after: [v4.delete_user]
    delete:
      operationId: delete_user
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Users]
      summary: Delete a device user
      description: 'It succeeds if the user does not exist. Unlike EMQX, Lacewing disconnects the user''s clients.'
      parameters:
        - {$ref: '#/components/parameters/username'}
      responses:
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.delete_user: {$ref: '#/components/examples/v4.delete_user'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotLoaded'}
      x-lacewing-examples:
        - id: v4.delete_user
          method: DELETE
          path: api/v4/auth_username/pump
          status: 200
          response: v4.delete_user
          given: [auth_username]
          before: [v4.create_user]

  /acl:
    post:
      operationId: create_access_rule
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Access]
      summary: Add access rules for users
      description: >-
        The body is one rule or an array, whose elements are added separately. A rule goes to the front of its user's
        list, and replaces a rule with the same topic and action. `pubsub` is stored as two rules.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/AccessRules'}
            examples:
              v4.create_access_rule.request: {$ref: '#/components/examples/v4.create_access_rule.request'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/AccessRulesAdded'}
              examples:
                v4.create_access_rule: {$ref: '#/components/examples/v4.create_access_rule'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.create_access_rule
          method: POST
          path: api/v4/acl
          request: v4.create_access_rule.request
          status: 200
          response: v4.create_access_rule
          after: [v4.delete_access_rule]

  '/acl/username/{username}':
    get:
      operationId: list_access_rules
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Access]
      summary: List a user's access rules
      parameters:
        - {$ref: '#/components/parameters/username'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/AccessRuleList'}
              examples:
                v4.list_access_rules: {$ref: '#/components/examples/v4.list_access_rules'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_access_rules
          method: GET
          path: api/v4/acl/username/pump
          status: 200
          response: v4.list_access_rules
          before: [v4.create_access_rule]
          after: [v4.delete_access_rule]

  '/acl/username/{username}/topic/{topic}':
    delete:
      operationId: delete_access_rule
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Access]
      summary: Delete a user's access rules for a topic
      description: It succeeds if there are none.
      parameters:
        - {$ref: '#/components/parameters/username'}
        - {$ref: '#/components/parameters/topic_name'}
      responses:
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.delete_access_rule: {$ref: '#/components/examples/v4.delete_access_rule'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.delete_access_rule
          method: DELETE
          path: api/v4/acl/username/pump/topic/dev%2F%25u%2F%23
          status: 200
          response: v4.delete_access_rule
          before: [v4.create_access_rule]

  /resources:
    get:
      operationId: list_resources
      x-required-role: admin
      tags: [Rules]
      summary: List the resources
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ResourceList'}
              examples:
                v4.list_resources: {$ref: '#/components/examples/v4.list_resources'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_resources
          method: GET
          path: api/v4/resources
          status: 200
          response: v4.list_resources
          given: [own_node, sink]
    post:
      operationId: create_resource
      x-required-role: admin
      tags: [Rules]
      summary: Create a resource
      parameters:
        - {$ref: '#/components/parameters/test'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewResource'}
            examples:
              v4.create_resource.request: {$ref: '#/components/examples/v4.create_resource.request'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ResourceResult'}
              examples:
                v4.create_resource: {$ref: '#/components/examples/v4.create_resource'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.create_resource
          method: POST
          path: api/v4/resources
          request: v4.create_resource.request
          status: 200
          response: v4.create_resource
          given: [new_node]

  /rules:
    get:
      operationId: list_rules
      x-required-role: admin
      x-unsupported-parameters: [enabled, for, _like_*, _match_for]
      tags: [Rules]
      summary: List the rules
      parameters:
        - {$ref: '#/components/parameters/page'}
        - {$ref: '#/components/parameters/page_size'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RulePage'}
              examples:
                v4.list_rules: {$ref: '#/components/examples/v4.list_rules'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.list_rules
          method: GET
          path: api/v4/rules
          status: 200
          response: v4.list_rules
          given: [sink]
          before: [v4.create_rule]
          after: [v4.delete_rule]
    post:
      operationId: create_rule
      x-required-role: admin
      x-unsupported-parameters: [test]
      tags: [Rules]
      summary: Create a rule
      description: The statement has the SQL dialect of EMQX 4. An invalid rule gets the code 400.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewRule'}
            examples:
              v4.create_rule.request: {$ref: '#/components/examples/v4.create_rule.request'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RuleResult'}
              examples:
                v4.create_rule: {$ref: '#/components/examples/v4.create_rule'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.create_rule
          method: POST
          path: api/v4/rules
          request: v4.create_rule.request
          status: 200
          response: v4.create_rule
          given: [sink]
          after: [v4.delete_rule]

  '/rules/{id}':
    get:
      operationId: get_rule
      x-required-role: admin
      tags: [Rules]
      summary: Get a rule
      description: An unknown rule gets the code 404.
      parameters:
        - {$ref: '#/components/parameters/rule_id'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RuleResult'}
              examples:
                v4.get_rule: {$ref: '#/components/examples/v4.get_rule'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.get_rule
          method: GET
          path: api/v4/rules/hot
          status: 200
          response: v4.get_rule
          given: [sink]
          before: [v4.create_rule]
          after: [v4.delete_rule]
    put:
      operationId: update_rule
      x-required-role: admin
      tags: [Rules]
      summary: Change a rule
      description: Only the fields of the request are changed. An unknown rule gets the code 400.
      parameters:
        - {$ref: '#/components/parameters/rule_id'}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewRule'}
            examples:
              v4.update_rule.request: {$ref: '#/components/examples/v4.update_rule.request'}
      responses:
        '200':
          description: 'The result, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RuleResult'}
              examples:
                v4.update_rule: {$ref: '#/components/examples/v4.update_rule'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.update_rule
          method: PUT
          path: api/v4/rules/hot
          request: v4.update_rule.request
          status: 200
          response: v4.update_rule
          given: [sink]
          before: [v4.create_rule]
          after: [v4.delete_rule]
    delete:
      operationId: delete_rule
      x-required-role: admin
      tags: [Rules]
      summary: Delete a rule
      description: It succeeds if the rule does not exist.
      parameters:
        - {$ref: '#/components/parameters/rule_id'}
      responses:
        '200':
          description: 'Success, or an error with a `code` other than 0.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Result'}
              examples:
                v4.delete_rule: {$ref: '#/components/examples/v4.delete_rule'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
      x-lacewing-examples:
        - id: v4.delete_rule
          method: DELETE
          path: api/v4/rules/hot
          status: 200
          response: v4.delete_rule
          given: [sink]
          before: [v4.create_rule]

components:
  securitySchemes:
    application: {type: http, scheme: basic, description: "An API key's ID and secret, on the API listener."}
    adminUser: {type: http, scheme: basic, description: "An admin user's name and password."}

  parameters:
    page: {name: _page, in: query, description: The page number., schema: {type: integer, minimum: 1, default: 1}}
    page_size: {name: _limit, in: query, description: 'The page size, which is reduced to `management.max_row_limit`.', schema: {type: integer, minimum: 1, default: 10000}}
    test: {name: test, in: query, description: 'With `true`, the definition is only checked and nothing is stored.', schema: {type: boolean}}
    clientid: {name: clientid, in: path, required: true, description: A client ID., schema: {type: string}}
    username: {name: username, in: path, required: true, description: A username., schema: {type: string}}
    topic_name: {name: topic, in: path, required: true, description: The topic of a rule., schema: {type: string}}
    node_name: {name: node, in: path, required: true, description: The name of a node., schema: {type: string}}
    rule_id: {name: id, in: path, required: true, description: The ID of a rule., schema: {type: string}}

  responses:
    Invalid:
      description: The body is not valid JSON.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Unauthorized:
      description: Credentials are missing or wrong.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Forbidden:
      description: The caller's role does not allow the operation.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    NotLoaded:
      description: The plugin `auth_username` is not loaded.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    BadBody:
      description: The body took too long or is too large. The limit is 1 MiB, plus twice `mqtt.max_packet_size` for a publish.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    TooMany:
      description: Too many failed logins from this address.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Internal:
      description: The node failed. Its log has the cause.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Unavailable:
      description: 'The cluster has no quorum, or a node that the request needs is down.'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  schemas:
    Failure:
      type: object
      required: [code, message]
      properties:
        code: {type: integer}
        message: {type: string}

    Meta:
      type: object
      required: [page, limit, count, hasnext]
      properties:
        page: {type: integer}
        limit: {type: integer}
        count: {type: integer, description: The exact number of rows that pass the filters.}
        hasnext: {type: boolean}

    Result:
      type: object
      description: Success has the code 0. Any other code comes with a message.
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}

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
      properties:
        topic: {type: string, description: 'Topics, separated by commas.'}
        topics: {type: string, description: 'Topics, separated by commas. It is ignored if `topic` is given.'}
        payload: {description: A value that is not a string is published as its JSON text., x-go-type: json.RawMessage}
        encoding: {type: string, description: 'With `base64`, the payload is decoded. Any other value means plain text.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        clientid: {type: string, description: A label for the sender.}
        properties: {$ref: '#/components/schemas/Properties'}
        user_properties: {type: object, additionalProperties: {type: string}, description: 'More user properties. For the same name, `properties` takes precedence.'}

    MessageResult:
      type: object
      required: [topic, code]
      properties:
        topic: {type: string, description: The message's `topic` or `topics`.}
        code: {type: integer}
        message: {type: string, description: Why the message was not published.}

    BatchResult:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/MessageResult'}, x-omitempty: false}

    NewSubscription:
      type: object
      required: [clientid]
      properties:
        clientid: {type: string}
        topic: {type: string, description: 'Topics, separated by commas.'}
        topics: {type: string, description: 'Topics, separated by commas. It is ignored if `topic` is given.'}
        qos: {type: integer, minimum: 0, maximum: 2}

    Unsubscription:
      type: object
      required: [clientid, topic]
      properties:
        clientid: {type: string}
        topic: {type: string}

    Client:
      type: object
      description: A limit of 0 means that there is no limit.
      required: [clientid, username, node, connected, ip_address, port, listener, zone, proto_name, proto_ver, keepalive, clean_start, expiry_interval, is_persistent, is_bridge, durable, mountpoint, client_attrs, created_at, connected_at, subscriptions_cnt, max_subscriptions, inflight, max_inflight, awaiting_rel, max_awaiting_rel, mqueue_len, max_mqueue, mqueue_dropped, recv_oct, recv_cnt, recv_pkt, recv_msg, send_oct, send_cnt, send_pkt, send_msg]
      properties:
        clientid: {type: string}
        username: {type: string, description: The string `undefined` if the client sent none.}
        node: {type: string}
        connected: {type: boolean}
        ip_address: {type: string}
        port: {type: integer}
        listener: {type: string}
        zone: {type: string}
        proto_name: {type: string}
        proto_ver: {type: integer}
        keepalive: {type: integer}
        clean_start: {type: boolean}
        expiry_interval: {type: integer, format: int64, description: In seconds.}
        is_persistent: {type: boolean}
        is_bridge: {type: boolean}
        durable: {type: boolean}
        mountpoint: {type: string}
        client_attrs: {type: object, additionalProperties: {type: string}}
        created_at: {type: string}
        connected_at: {type: string}
        disconnected_at: {type: string, description: Only for an offline client.}
        subscriptions_cnt: {type: integer}
        max_subscriptions: {type: integer}
        inflight: {type: integer}
        max_inflight: {type: integer}
        awaiting_rel: {type: integer}
        max_awaiting_rel: {type: integer}
        mqueue_len: {type: integer}
        max_mqueue: {type: integer}
        mqueue_dropped: {type: integer, format: int64}
        recv_oct: {type: integer, format: int64}
        recv_cnt: {type: integer, format: int64}
        recv_pkt: {type: integer, format: int64}
        recv_msg: {type: integer, format: int64}
        send_oct: {type: integer, format: int64}
        send_cnt: {type: integer, format: int64}
        send_pkt: {type: integer, format: int64}
        send_msg: {type: integer, format: int64}

    ClientPage:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/Client'}, x-omitempty: false}
        meta: {$ref: '#/components/schemas/Meta'}

    ClientList:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/Client'}, x-omitempty: false}

    Subscription:
      type: object
      required: [clientid, topic, qos, node]
      properties:
        clientid: {type: string}
        topic: {type: string, description: 'The filter, including a prefix `$share/GROUP/` or `$queue/`.'}
        qos: {type: integer}
        node: {type: string}

    SubscriptionPage:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/Subscription'}, x-omitempty: false}
        meta: {$ref: '#/components/schemas/Meta'}

    StoppedNode:
      type: object
      required: [node, node_status]
      properties:
        node: {type: string}
        node_status: {type: string, enum: [Stopped], x-go-type: string}

    RunningNode:
      type: object
      required: [node, node_status, version, uptime, connections, live_connections, load1, load5, load15, max_fds, memory_total, memory_used, process_available, process_used, otp_release]
      properties:
        node: {type: string}
        node_status: {type: string, enum: [Running], x-go-type: string}
        version: {type: string}
        uptime: {type: string}
        connections: {type: integer, format: int64, description: 'Sessions, including those of offline clients.'}
        live_connections: {type: integer, format: int64, description: Connected clients.}
        load1: {type: string}
        load5: {type: string}
        load15: {type: string}
        max_fds: {type: integer, format: int64}
        memory_total: {type: string}
        memory_used: {type: string}
        process_available: {type: integer}
        process_used: {type: integer}
        otp_release: {type: string}

    Node:
      oneOf: [{$ref: '#/components/schemas/RunningNode'}, {$ref: '#/components/schemas/StoppedNode'}]

    RunningBroker:
      type: object
      required: [node, node_status, version, sysdescr, uptime, datetime, otp_release]
      properties:
        node: {type: string}
        node_status: {type: string, enum: [Running], x-go-type: string}
        version: {type: string}
        sysdescr: {type: string}
        uptime: {type: string}
        datetime: {type: string}
        otp_release: {type: string}

    Broker:
      oneOf: [{$ref: '#/components/schemas/RunningBroker'}, {$ref: '#/components/schemas/StoppedNode'}]

    NodeList:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/Node'}, x-omitempty: false}

    NodeResult:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {allOf: [{$ref: '#/components/schemas/RunningNode'}], x-omitempty: false}

    BrokerList:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/Broker'}, x-omitempty: false}

    BrokerResult:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {allOf: [{$ref: '#/components/schemas/RunningBroker'}], x-omitempty: false}

    MetricGroups:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: object, description: 'The groups are `stats`, `packets`, `messages`, `client` and `session`.', additionalProperties: {type: object, additionalProperties: {type: integer, format: int64}}, x-omitempty: false}

    NewUser:
      type: object
      description: >-
        Both fields are required. The handler checks that, so that each element of an array gets its own result.
      properties:
        username: {type: string}
        password: {type: string, format: password}

    NewPassword:
      type: object
      required: [password]
      properties:
        password: {type: string, format: password, minLength: 1}

    User:
      type: object
      properties:
        username: {type: string, description: Absent if the user does not exist.}

    UsersAdded:
      type: object
      description: 'For one user that exists, the response has only the message `existed`.'
      properties:
        code: {type: integer, x-go-type-skip-optional-pointer: false}
        message: {type: string}
        data: {type: object, description: 'For an array: `ok`, `existed` or another reason, by username.', additionalProperties: {type: string}, x-go-type-skip-optional-pointer: false}

    UserPage:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/User'}, x-omitempty: false}
        meta: {$ref: '#/components/schemas/Meta'}

    NewUsers:
      oneOf: [{$ref: '#/components/schemas/NewUser'}, {type: array, items: {$ref: '#/components/schemas/NewUser'}}]

    UserResult:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {allOf: [{$ref: '#/components/schemas/User'}], x-omitempty: false}

    AccessRule:
      type: object
      x-strict: true
      description: 'The handler checks the fields, so that each element of an array gets its own result.'
      properties:
        username: {type: string}
        topic: {type: string}
        action: {type: string, description: '`pub`, `sub` or `pubsub`.'}
        access: {type: string, description: '`allow` or `deny`.'}
        retain: {type: boolean, description: 'An extension of Lacewing: `false` in a rule that allows publishing excludes retained messages. A new rule keeps the `false` of a stored rule for its topic.', x-go-type-skip-optional-pointer: false}
        result: {type: string, description: 'In the response to a new rule: `ok`, or why it was not added.'}

    AccessRules:
      oneOf: [{$ref: '#/components/schemas/AccessRule'}, {type: array, items: {$ref: '#/components/schemas/AccessRule'}}]

    AccessRulesAdded:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {allOf: [{$ref: '#/components/schemas/AccessRules'}], x-omitempty: false}

    AccessRuleList:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/AccessRule'}, x-omitempty: false}

    NewResource:
      type: object
      required: [type, config]
      properties:
        id: {type: string, description: A missing ID is generated.}
        type: {type: string, description: Only `web_hook` is accepted.}
        description: {type: string}
        config: {description: 'An object with `url`, `method` and `headers`.'}

    Resource:
      type: object
      description: A sink of type `http`.
      required: [id, type, description, config]
      properties:
        id: {type: string}
        type: {type: string}
        description: {type: string}
        config: {type: object}
        status: {type: boolean, description: 'In the list: whether the server is reachable.', x-go-type-skip-optional-pointer: false}

    ResourceList:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/Resource'}, x-omitempty: false}

    ResourceResult:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {allOf: [{$ref: '#/components/schemas/Resource'}], x-omitempty: false}

    RuleAction:
      type: object
      required: [name]
      properties:
        name: {type: string, description: '`data_to_webserver`, `republish`, `inspect` or `do_nothing`.'}
        params: {description: 'For `data_to_webserver`: `$resource`, and optionally the template `body` or `payload_tmpl`, which takes precedence over the sink''s body.'}

    NewRule:
      type: object
      properties:
        id: {type: string, description: A missing ID is generated.}
        rawsql: {type: string, description: Required in a new rule.}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}, x-go-type-skip-optional-pointer: false}
        description: {type: string, x-go-type-skip-optional-pointer: false}
        enabled: {type: boolean, description: The default is `true`., x-go-type-skip-optional-pointer: false}

    Rule:
      type: object
      required: [id, rawsql, for, actions, description, enabled]
      properties:
        id: {type: string}
        rawsql: {type: string}
        for: {type: array, items: {type: string}}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleAction'}}
        description: {type: string}
        enabled: {type: boolean}

    RulePage:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {type: array, items: {$ref: '#/components/schemas/Rule'}, x-omitempty: false}
        meta: {$ref: '#/components/schemas/Meta'}

    RuleResult:
      type: object
      required: [code]
      properties:
        code: {type: integer}
        message: {type: string}
        data: {allOf: [{$ref: '#/components/schemas/Rule'}], x-omitempty: false}

  examples:
    v4.not_implemented:
      value:
        {code: 102, message: Lacewing does not implement GET /api/v4/plugins; docs/guides/emqx.md lists the operations that
            it serves}
    v4.publish.request:
      value: {topic: cmd/7, payload: {speed: 3}, qos: 1}
    v4.publish:
      value: {code: 0}
    v4.publish_wildcard.request:
      value: {topic: cmd/#}
    v4.publish_wildcard:
      value: {code: 115, message: no topic is valid}
    v4.publish_batch.request:
      value: [{topic: cmd/7, payload: stop, encoding: utf-8}, {topic: cmd/#}]
    v4.publish_batch:
      value: {code: 0, data: [{topic: cmd/7, code: 0}, {topic: cmd/#, code: 115, message: no topic is valid}]}
    v4.subscribe.request:
      value: {clientid: pump-7, topics: 'jobs/#,news', qos: 1}
    v4.subscribe:
      value: {code: 0}
    v4.unsubscribe.request:
      value: {clientid: pump-7, topic: cmd/#}
    v4.unsubscribe:
      value: {code: 0}
    v4.list_clients:
      value:
        code: 0
        data:
        - clientid: pump-7
          username: pump
          node: emqx@127.0.0.1
          connected: true
          ip_address: 127.0.0.1
          port: 50412
          listener: tcp:external
          zone: external
          proto_name: MQTT
          proto_ver: 4
          keepalive: 60
          clean_start: true
          expiry_interval: 0
          is_persistent: false
          is_bridge: false
          durable: false
          mountpoint: undefined
          client_attrs: {}
          created_at: '2027-03-01 09:15:02'
          connected_at: '2027-03-01 09:15:02'
          subscriptions_cnt: 1
          max_subscriptions: 0
          inflight: 0
          max_inflight: 32
          awaiting_rel: 0
          max_awaiting_rel: 100
          mqueue_len: 0
          max_mqueue: 1000
          mqueue_dropped: 0
          recv_oct: 38
          recv_cnt: 2
          recv_pkt: 2
          recv_msg: 0
          send_oct: 9
          send_cnt: 2
          send_pkt: 2
          send_msg: 0
        meta: {page: 1, limit: 10000, count: 1, hasnext: false}
    v4.get_client:
      value:
        code: 0
        data:
        - clientid: pump-7
          username: pump
          node: emqx@127.0.0.1
          connected: true
          ip_address: 127.0.0.1
          port: 50412
          listener: tcp:external
          zone: external
          proto_name: MQTT
          proto_ver: 4
          keepalive: 60
          clean_start: true
          expiry_interval: 0
          is_persistent: false
          is_bridge: false
          durable: false
          mountpoint: undefined
          client_attrs: {}
          created_at: '2027-03-01 09:15:02'
          connected_at: '2027-03-01 09:15:02'
          subscriptions_cnt: 1
          max_subscriptions: 0
          inflight: 0
          max_inflight: 32
          awaiting_rel: 0
          max_awaiting_rel: 100
          mqueue_len: 0
          max_mqueue: 1000
          mqueue_dropped: 0
          recv_oct: 38
          recv_cnt: 2
          recv_pkt: 2
          recv_msg: 0
          send_oct: 9
          send_cnt: 2
          send_pkt: 2
          send_msg: 0
    v4.get_client_unknown:
      value: {code: 0, data: []}
    v4.list_clients_of_user:
      value:
        code: 0
        data:
        - clientid: pump-7
          username: pump
          node: emqx@127.0.0.1
          connected: true
          ip_address: 127.0.0.1
          port: 50412
          listener: tcp:external
          zone: external
          proto_name: MQTT
          proto_ver: 4
          keepalive: 60
          clean_start: true
          expiry_interval: 0
          is_persistent: false
          is_bridge: false
          durable: false
          mountpoint: undefined
          client_attrs: {}
          created_at: '2027-03-01 09:15:02'
          connected_at: '2027-03-01 09:15:02'
          subscriptions_cnt: 1
          max_subscriptions: 0
          inflight: 0
          max_inflight: 32
          awaiting_rel: 0
          max_awaiting_rel: 100
          mqueue_len: 0
          max_mqueue: 1000
          mqueue_dropped: 0
          recv_oct: 38
          recv_cnt: 2
          recv_pkt: 2
          recv_msg: 0
          send_oct: 9
          send_cnt: 2
          send_pkt: 2
          send_msg: 0
    v4.kick_client:
      value: {code: 0}
    v4.kick_client_unknown:
      value: {code: 112, message: client "nobody" does not exist}
    v4.list_subscriptions:
      value:
        code: 0
        data:
        - {clientid: pump-7, topic: cmd/#, qos: 1, node: emqx@127.0.0.1}
        meta: {page: 1, limit: 10000, count: 1, hasnext: false}
    v4.list_nodes:
      value:
        code: 0
        data:
        - {node: emqx@127.0.0.1, node_status: Running, version: 4.4.19, uptime: '1 hours, 2 minutes, 3 seconds', connections: 0,
          live_connections: 0, load1: '0.40', load5: '0.30', load15: '0.20', max_fds: 65536, memory_total: 7.60G, memory_used: 91.20M,
          process_available: 262144, process_used: 47, otp_release: 24.3.4.2/12.3.2.2}
    v4.unauthorized:
      value: {code: 102, message: the request has no Authorization header with Basic credentials}
    v4.get_node:
      value:
        code: 0
        data: {node: emqx@127.0.0.1, node_status: Running, version: 4.4.19, uptime: '1 hours, 2 minutes, 3 seconds', connections: 0,
          live_connections: 0, load1: '0.40', load5: '0.30', load15: '0.20', max_fds: 65536, memory_total: 7.60G, memory_used: 91.20M,
          process_available: 262144, process_used: 47, otp_release: 24.3.4.2/12.3.2.2}
    v4.list_brokers:
      value:
        code: 0
        data:
        - {node: emqx@127.0.0.1, node_status: Running, version: 4.4.19, sysdescr: EMQ X Broker, uptime: '1 hours, 2 minutes,
            3 seconds', datetime: '2027-03-01 09:15:02', otp_release: 24.3.4.2/12.3.2.2}
    v4.get_broker:
      value:
        code: 0
        data: {node: emqx@127.0.0.1, node_status: Running, version: 4.4.19, sysdescr: EMQ X Broker, uptime: '1 hours, 2
            minutes, 3 seconds', datetime: '2027-03-01 09:15:02', otp_release: 24.3.4.2/12.3.2.2}
    v4.get_prometheus:
      value: "# TYPE emqx_live_connections_count gauge\nemqx_live_connections_count 0\n"
    v4.list_users:
      value: {code: 0, data: [{username: pump}], meta: {page: 1, limit: 10000, count: 1, hasnext: false}}
    v4.create_user.request:
      value: {username: pump, password: correct-horse}
    v4.create_user:
      value: {code: 0}
    v4.create_user_again.request:
      value: {username: pump, password: correct-horse}
    v4.create_user_again:
      value: {message: existed}
    v4.create_users.request:
      value: [{username: pump, password: correct-horse}]
    v4.create_users:
      value: {code: 0, data: {pump: existed}}
    v4.get_user:
      value: {code: 0, data: {username: pump}}
    v4.get_user_unknown:
      value: {code: 0, data: {}}
    v4.update_user.request:
      value: {password: battery-staple}
    v4.update_user:
      value: {code: 0}
    v4.delete_user:
      value: {code: 0}
    v4.create_access_rule.request:
      value: {username: pump, topic: dev/%u/#, action: pubsub, access: allow}
    v4.create_access_rule:
      value: {code: 0, data: {username: pump, topic: dev/%u/#, action: pubsub, access: allow, result: ok}}
    v4.list_access_rules:
      value:
        code: 0
        data:
        - {username: pump, topic: dev/%u/#, action: pub, access: allow}
        - {username: pump, topic: dev/%u/#, action: sub, access: allow}
    v4.delete_access_rule:
      value: {code: 0}
    v4.list_resources:
      value:
        code: 0
        data:
        - id: alerts
          type: web_hook
          description: ''
          config:
            url: http://backend.example/alerts
            method: POST
            headers: {}
          status: true
    v4.create_resource.request:
      value:
        id: alerts
        type: web_hook
        description: ''
        config:
          url: http://backend.example/alerts
          method: POST
          headers: {}
    v4.create_resource:
      value:
        code: 0
        data:
          id: alerts
          type: web_hook
          description: ''
          config:
            url: http://backend.example/alerts
            method: POST
            headers: {}
    v4.create_rule.request:
      value:
        id: hot
        rawsql: SELECT payload FROM "temp/#" WHERE payload.c > 80
        actions:
        - name: data_to_webserver
          params: {$resource: alerts, body: '{"c": ${payload.c}}'}
    v4.create_rule:
      value:
        code: 0
        data:
          id: hot
          rawsql: SELECT payload FROM "temp/#" WHERE payload.c > 80
          for: [temp/#]
          actions:
          - name: data_to_webserver
            params: {$resource: alerts, body: '{"c": ${payload.c}}'}
          description: ''
          enabled: true
    v4.list_rules:
      value:
        code: 0
        data:
        - id: hot
          rawsql: SELECT payload FROM "temp/#" WHERE payload.c > 80
          for: [temp/#]
          actions:
          - name: data_to_webserver
            params: {$resource: alerts, body: '{"c": ${payload.c}}'}
          description: ''
          enabled: true
        meta: {page: 1, limit: 10000, count: 1, hasnext: false}
    v4.get_rule:
      value:
        code: 0
        data:
          id: hot
          rawsql: SELECT payload FROM "temp/#" WHERE payload.c > 80
          for: [temp/#]
          actions:
          - name: data_to_webserver
            params: {$resource: alerts, body: '{"c": ${payload.c}}'}
          description: ''
          enabled: true
    v4.update_rule.request:
      value: {enabled: false}
    v4.update_rule:
      value:
        code: 0
        data:
          id: hot
          rawsql: SELECT payload FROM "temp/#" WHERE payload.c > 80
          for: [temp/#]
          actions:
          - name: data_to_webserver
            params: {$resource: alerts, body: '{"c": ${payload.c}}'}
          description: ''
          enabled: false
    v4.delete_rule:
      value: {code: 0}

# Derived from v3.yaml by tools/dialect (make gen). Change that document, not this one.
openapi: '3.0.3'
info:
  title: Lacewing REST API v3, code dialect
  version: '3.0.1'
  license: {name: Apache-2.0}
  description: |
    Lacewing's implementation of the EMQ X management API in the *code* dialect of releases 3.0 to 3.2 (`management.v3_dialect = code`).

    Every request that matches an operation gets HTTP 200. Success is `{"code": 0, "data": ...}`, a paged list adds `meta`, and success without data is `{"code": 0}`. A rejected request or a missing or invalid parameter returns `{"code": N, "message": ...}`. The only exception is a cluster without a leader, which returns HTTP 503.

    * Authenticate with HTTP Basic. The API listener takes the ID and secret of an API key, which EMQ calls an application. The dashboard listener takes an admin user's name and password. Authentication comes before routing.
    * `x-lacewing-listeners` lists the listeners that serve each operation. API keys, admin users and their passwords are managed only on the dashboard listener, and those paths return 404 elsewhere.
    * A trailing slash is optional on every path. Client IDs and topics may contain raw slashes, and are percent-decoded once.
    * The request body is parsed as JSON regardless of its Content-Type. An empty body counts as `{}`. Parameters may be in the query or the body, and the query takes precedence. Unknown fields are ignored. An integer field may be written in any JSON notation, such as `1.0`.
    * Requests are checked in this order: credentials, route, JSON syntax (400), required fields (107), field types (108), and then the operation's own rules.
    * An absent value is the string `undefined`. Times are in the server's local time zone.
servers:
  - {url: /api/v3, description: 'The listener that served this document: API (8080) or dashboard (18083).'}
tags:
  - {name: API, description: The index of operations.}
  - {name: Nodes, description: Cluster nodes and their resource usage.}
  - {name: Connections, description: Connected clients.}
  - {name: Sessions, description: Sessions of connected and offline clients.}
  - {name: Subscriptions, description: Subscriptions of sessions.}
  - {name: Routes, description: Which nodes have subscribers for each filter.}
  - {name: Messages, description: 'Publishing, subscribing and unsubscribing.'}
  - {name: Plugins, description: Plugins of a node.}
  - {name: Listeners, description: Open listeners.}
  - {name: Metrics, description: Counters.}
  - {name: Statistics, description: Gauges and their high-water marks.}
  - {name: Configuration, description: Settings that can be changed at run time.}
  - name: Rules
    description: >-
      The rule engine of EMQ X 3.2. In both dialects, its operations return HTTP 200 with `{"code": 0, "data": ...}` or `{"code": 400, "message": ...}`, as that release does. A resource is a sink of type `http`.
  - {name: Alarms, description: Active alarms.}
  - {name: Banned, description: Clients that may not connect.}
  - {name: Applications, description: API keys (applications) for the API listener. Dashboard listener only.}
  - {name: Users, description: Admin users. Dashboard listener only.}
  - name: Credentials
    description: MQTT client credentials stored by the plugins `auth_clientid` and `auth_username`.
security: [{application: []}, {adminUser: []}]
# The limits of a request body in bytes, unless its operation declares one. The second applies where no credentials are needed.
x-max-body: 1048576
x-max-open-body: 16384
x-lacewing-dialect: code
# Every operation can give these responses, so the operations do not repeat them.
x-common-responses:
  '401': {$ref: '#/components/responses/Rejected'}
  '503': {$ref: '#/components/responses/NoLeader'}
paths:
  /:
    get:
      operationId: list_all_api
      x-required-role: viewer
      x-redact: false
      tags: [API]
      summary: List the operations of this API
      description: >-
        Returns the name, method, path and purpose of each operation, spelled as in the EMQ X documentation. Operations that the documentation lacks come last. Any other method on this path returns 400 `Bad Request`.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListAllApiAnswer'}
              examples:
                v3.list_all_api: {$ref: '#/components/examples/v3.list_all_api'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_all_api
          section: "API's Info / List all API describe"
          method: GET
          path: api/v3/
          status: 200
          response: v3.list_all_api
          documented: true
  /brokers:
    get:
      operationId: list_brokers
      x-required-role: viewer
      tags: [Nodes]
      summary: Describe every node
      description: >-
        Returns the release, uptime and status of each node. A stopped node has only `node` and `node_status`.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListBrokersAnswer'}
              examples:
                v3.list_brokers: {$ref: '#/components/examples/v3.list_brokers'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_brokers
          section: Cluster and Node / List all Cluster
          method: GET
          path: api/v3/brokers/
          status: 200
          response: v3.list_brokers
          documented: true
        - id: v3e.unauthorized
          section: Errors
          method: GET
          path: api/v3/brokers/
          status: 401
          response: v3e.unauthorized
          mediaType: text/plain
          documented: false
  '/brokers/{node}':
    get:
      operationId: get_broker
      x-required-role: viewer
      tags: [Nodes]
      summary: Describe one node
      description: >-
        Returns the row of `list_brokers` for one node, without `node`. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/GetBrokerAnswer'}
              examples:
                v3.get_broker: {$ref: '#/components/examples/v3.get_broker'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.get_broker
          section: "Cluster and Node / Retrieve a Node's Info"
          method: GET
          path: api/v3/brokers/emqx@127.0.0.1
          status: 200
          response: v3.get_broker
          documented: true
        - id: v3e.unknown_node
          section: Errors
          method: GET
          path: api/v3/brokers/nosuch@nowhere
          status: 404
          response: v3e.unknown_node
          mediaType: text/plain
          documented: false
  /nodes:
    get:
      operationId: list_nodes
      x-required-role: viewer
      tags: [Nodes]
      summary: Show the resource usage of every node
      description: >-
        Returns the memory (formatted with a unit), load, tasks, file descriptors and connections of each node. A stopped node has only its name and `node_status`.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodesAnswer'}
              examples:
                v3.list_nodes: {$ref: '#/components/examples/v3.list_nodes'}
                v3.list_nodes_routes: {$ref: '#/components/examples/v3.list_nodes_routes'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_nodes
          section: "Cluster and Node / List all Nodes'statistics in the Cluster"
          method: GET
          path: api/v3/nodes/
          status: 200
          response: v3.list_nodes
          documented: true
        - id: v3.list_nodes_routes
          section: Routes / List all Routes in the Cluster
          method: GET
          path: api/v3/nodes/
          status: 200
          response: v3.list_nodes_routes
          documented: true
          contradiction: C11
  '/nodes/{node}':
    get:
      operationId: get_node
      x-required-role: viewer
      tags: [Nodes]
      summary: Show the resource usage of one node
      description: >-
        Returns the row of `list_nodes` for one node, without `node` and with memory in bytes. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/GetNodeAnswer'}
              examples:
                v3.get_node: {$ref: '#/components/examples/v3.get_node'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.get_node
          section: "Cluster and Node / Retrieve a node's statistics"
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1
          status: 200
          response: v3.get_node
          documented: true
  /connections:
    get:
      operationId: list_connections
      x-required-role: viewer
      x-redact: false
      tags: [Connections]
      summary: List the connections of the cluster
      description: >-
        Lists the clients that are connected to any node. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`.
      parameters: [{$ref: '#/components/parameters/_page'}, {$ref: '#/components/parameters/_limit'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListConnectionsAnswer'}
              examples:
                v3.list_connections: {$ref: '#/components/examples/v3.list_connections'}
                v3.pagination: {$ref: '#/components/examples/v3.pagination'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_connections
          section: Connections / List all Connections in the Cluster
          method: GET
          path: api/v3/connections/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.list_connections
          documented: true
        - id: v3.pagination
          section: Error Message/Pagination
          method: GET
          path: api/v3/connections/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.pagination
          documented: true
  '/nodes/{node}/connections':
    get:
      operationId: list_node_connections
      x-required-role: viewer
      x-redact: false
      tags: [Connections]
      summary: List the connections of a node
      description: >-
        Lists the clients that are connected to the node. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters:
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/_page'}
        - {$ref: '#/components/parameters/_limit'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodeConnectionsAnswer'}
              examples:
                v3.list_node_connections: {$ref: '#/components/examples/v3.list_node_connections'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_node_connections
          section: Connections / List all Connections on a Node
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/connections/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.list_node_connections
          documented: true
  '/connections/{clientid}':
    get:
      operationId: lookup_connections
      x-leased: true
      x-required-role: viewer
      x-redact: false
      tags: [Connections]
      summary: Find a connection in the cluster
      description: >-
        Returns the connection with this client ID from whichever node has it. If nothing matches, the list is empty.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupConnectionsAnswer'}
              examples:
                v3.lookup_connections: {$ref: '#/components/examples/v3.lookup_connections'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_connections
          section: Connections / Retrieve a Connection in the Cluster
          method: GET
          path: 'api/v3/connections/emqx-api-test:v1'
          status: 200
          response: v3.lookup_connections
          documented: true
    delete:
      operationId: kickout_connection
      x-required-role: operator
      x-also-allowed: [provisioner]
      tags: [Connections]
      summary: Disconnect a client
      description: >-
        Closes the client's connection immediately and publishes its will. A persistent session is kept. The response is sent once the client is no longer listed. Fails with `not_found` if the client is not connected.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.kickout_connections: {$ref: '#/components/examples/v3.kickout_connections'}
                v3e.kick_unknown: {$ref: '#/components/examples/v3e.kick_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [not_found]
      x-lacewing-codes: [112]
      x-lacewing-examples:
        - id: v3.kickout_connections
          section: Connections / Kickout a Specified Connection of Cluster
          method: DELETE
          path: 'api/v3/connections/emqx-api-test:v1'
          status: 200
          response: v3.kickout_connections
          documented: true
        - id: v3e.kick_unknown
          section: Errors
          method: DELETE
          path: api/v3/connections/nobody
          status: 200
          response: v3e.kick_unknown
          documented: false
  '/nodes/{node}/connections/{clientid}':
    get:
      operationId: lookup_node_connections
      x-required-role: viewer
      x-redact: false
      tags: [Connections]
      summary: Find a connection on a node
      description: >-
        Returns the connection with this client ID, if it is on the node. If nothing matches, the list is empty. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupNodeConnectionsAnswer'}
              examples:
                v3.lookup_node_connections: {$ref: '#/components/examples/v3.lookup_node_connections'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_node_connections
          section: Connections / Retrieve a Connection on a Node
          method: GET
          path: 'api/v3/nodes/emqx@127.0.0.1/connections/emqx-api-test:v1'
          status: 200
          response: v3.lookup_node_connections
          documented: true
  '/connections/{clientid}/acl/{topic}':
    delete:
      operationId: clean_acl_cache
      x-required-role: operator
      tags: [Connections]
      summary: Drop cached ACL decisions
      description: >-
        Drops the client's cached publish and subscribe decisions for exactly this topic. Fails with `not_found` if the client is not connected.
      parameters: [{$ref: '#/components/parameters/clientid'}, {$ref: '#/components/parameters/topic'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.clean_acl_cache: {$ref: '#/components/examples/v3.clean_acl_cache'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [not_found]
      x-lacewing-codes: [112]
      x-lacewing-examples:
        - id: v3.clean_acl_cache
          section: Connections
          method: DELETE
          path: 'api/v3/connections/emqx-api-test%3Av1/acl/test'
          status: 200
          response: v3.clean_acl_cache
          documented: false
  /sessions:
    get:
      operationId: list_sessions
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: List the sessions of the cluster
      description: >-
        Lists the sessions on all nodes, including the persistent sessions of offline clients. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`.
      parameters: [{$ref: '#/components/parameters/_page'}, {$ref: '#/components/parameters/_limit'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListSessionsAnswer'}
              examples:
                v3.list_sessions: {$ref: '#/components/examples/v3.list_sessions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_sessions
          section: Sessions / List all Sessions in the Cluster
          method: GET
          path: api/v3/sessions/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.list_sessions
          documented: true
  '/sessions/{clientid}':
    get:
      operationId: lookup_session
      x-leased: true
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: Find a session in the cluster
      description: >-
        Returns the session with this client ID from whichever node has it. If nothing matches, the list is empty.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupSessionAnswer'}
              examples:
                v3.lookup_session: {$ref: '#/components/examples/v3.lookup_session'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_session
          section: Sessions / Retrieve a Session in the Cluster
          method: GET
          path: 'api/v3/sessions/emqx-api-test:v1'
          status: 200
          response: v3.lookup_session
          documented: true
  '/nodes/{node}/sessions':
    get:
      operationId: list_node_sessions
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: List the sessions of a node
      description: >-
        Lists the node's sessions. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters:
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/_page'}
        - {$ref: '#/components/parameters/_limit'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodeSessionsAnswer'}
              examples:
                v3.list_node_sessions: {$ref: '#/components/examples/v3.list_node_sessions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_node_sessions
          section: Sessions / List all Sessions on a Node
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/sessions/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.list_node_sessions
          documented: true
  '/nodes/{node}/sessions/{clientid}':
    get:
      operationId: lookup_node_session
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: Find a session on a node
      description: >-
        Returns the session with this client ID, if the node has it. If nothing matches, the list is empty. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupNodeSessionAnswer'}
              examples:
                v3.lookup_node_session: {$ref: '#/components/examples/v3.lookup_node_session'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_node_session
          section: Sessions / Retrieve a Session on a Node
          method: GET
          path: 'api/v3/nodes/emqx@127.0.0.1/sessions/emqx-api-test:v1'
          status: 200
          response: v3.lookup_node_session
          documented: true
  /subscriptions:
    get:
      operationId: list_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscriptions of the cluster
      description: >-
        Returns one row for each client and topic filter. Shared subscriptions show the filter without `$share/group/`. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`.
      parameters: [{$ref: '#/components/parameters/_page'}, {$ref: '#/components/parameters/_limit'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListSubscriptionsAnswer'}
              examples:
                v3.list_subscriptions: {$ref: '#/components/examples/v3.list_subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_subscriptions
          section: Subscriptions / List all Subscriptions in the Cluster
          method: GET
          path: api/v3/subscriptions/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.list_subscriptions
          documented: true
  '/subscriptions/{clientid}':
    get:
      operationId: lookup_client_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscriptions of a client
      description: 'Returns all subscriptions of the client, on any node. If nothing matches, the list is empty.'
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupClientSubscriptionsAnswer'}
              examples:
                v3.lookup_client_subscriptions: {$ref: '#/components/examples/v3.lookup_client_subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_client_subscriptions
          section: Subscriptions / List Subscriptions of a Connection in the Cluster
          method: GET
          path: 'api/v3/subscriptions/emqx-api-test:v1'
          status: 200
          response: v3.lookup_client_subscriptions
          documented: true
  '/nodes/{node}/subscriptions':
    get:
      operationId: list_node_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscriptions of a node
      description: >-
        Returns one row for each client and topic filter on the node. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters:
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/_page'}
        - {$ref: '#/components/parameters/_limit'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodeSubscriptionsAnswer'}
              examples:
                v3.list_node_subscriptions: {$ref: '#/components/examples/v3.list_node_subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_node_subscriptions
          section: Subscriptions / List all Subscriptions of a Node
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/subscriptions/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.list_node_subscriptions
          documented: true
  '/nodes/{node}/subscriptions/{clientid}':
    get:
      operationId: lookup_client_subscriptions_with_node
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscriptions of a client on a node
      description: >-
        Returns all subscriptions of the client, if the node has its session. If nothing matches, the list is empty. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupClientSubscriptionsWithNodeAnswer'}
              examples:
                v3.lookup_client_subscriptions_with_node: {$ref: '#/components/examples/v3.lookup_client_subscriptions_with_node'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_client_subscriptions_with_node
          section: Subscriptions / List Subscriptions of a Client on a node
          method: GET
          path: 'api/v3/nodes/emqx@127.0.0.1/subscriptions/emqx-api-test:v1'
          status: 200
          response: v3.lookup_client_subscriptions_with_node
          documented: true
  /routes:
    get:
      operationId: list_routes
      x-required-role: viewer
      x-redact: false
      tags: [Routes]
      summary: List the routes of the cluster
      description: >-
        Returns one row for each topic filter and node. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`.
      parameters: [{$ref: '#/components/parameters/_page'}, {$ref: '#/components/parameters/_limit'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListRoutesAnswer'}
              examples:
                v3.list_routes: {$ref: '#/components/examples/v3.list_routes'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_routes
          section: Routes
          method: GET
          path: api/v3/routes/
          status: 200
          response: v3.list_routes
          documented: false
  '/routes/{topic}':
    get:
      operationId: lookup_routes
      x-required-role: viewer
      x-redact: false
      tags: [Routes]
      summary: Find the routes of a topic filter
      description: >-
        Returns the routes whose filter equals the given string. Wildcards are not expanded. Everything after `routes/` is the filter, a leading slash included: `routes//a` and `routes/%2Fa` both mean `/a`. If nothing matches, the list is empty.
      parameters: [{$ref: '#/components/parameters/topic'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupRoutesAnswer'}
              examples:
                v3.lookup_routes: {$ref: '#/components/examples/v3.lookup_routes'}
                v3.lookup_routes_hit: {$ref: '#/components/examples/v3.lookup_routes_hit'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_routes
          section: Routes / Retrieve a Route of Topic in the Cluster
          method: GET
          path: api/v3/routes//test
          status: 200
          response: v3.lookup_routes
          documented: true
        - id: v3.lookup_routes_hit
          section: Routes
          method: GET
          path: 'api/v3/routes/%2Ftest'
          status: 200
          response: v3.lookup_routes_hit
          documented: false
  /mqtt/publish:
    post:
      operationId: mqtt_publish
      x-required-role: publisher
      x-leased: true
      x-audit: never
      tags: [Messages]
      summary: Publish a message
      description: >-
        Publishes the message to `topic`, or to each topic in the comma-separated list `topics`. One of the two is required (107). Each subscriber receives it at the lower of the message's and the subscription's QoS. If `retain` is set, the message is retained, and an empty payload deletes the retained message. Invalid topics are skipped, and the code is 115 if no valid topic remains.
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PublishBody'}
            examples:
              v3.mqtt_publish.request: {$ref: '#/components/examples/v3.mqtt_publish.request'}
              v3e.bad_topic.request: {$ref: '#/components/examples/v3e.bad_topic.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.mqtt_publish: {$ref: '#/components/examples/v3.mqtt_publish'}
                v3e.bad_topic: {$ref: '#/components/examples/v3e.bad_topic'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [107, 108, 115]
      x-lacewing-examples:
        - id: v3.mqtt_publish
          section: Publish/Subscribe / Publish Message
          method: POST
          path: api/v3/mqtt/publish
          request: v3.mqtt_publish.request
          status: 200
          response: v3.mqtt_publish
          documented: true
        - id: v3e.bad_topic
          section: Errors
          method: POST
          path: api/v3/mqtt/publish
          request: v3e.bad_topic.request
          status: 200
          response: v3e.bad_topic
          documented: false
        - id: v3e.not_json
          section: Errors
          method: POST
          path: api/v3/mqtt/publish
          rawBody: topic=test
          status: 400
          response: v3e.not_json
          mediaType: text/plain
          documented: false
  /mqtt/subscribe:
    post:
      operationId: mqtt_subscribe
      x-required-role: operator
      x-audit: request
      tags: [Messages]
      summary: Subscribe on behalf of a client
      description: >-
        Subscribes the session of a connected or offline client to the filter, or to each filter in the comma-separated list, and delivers matching retained messages. Wildcards and `$share/group/filter` are allowed. Returns code 112 if the client has no session, and 115 if no filter is valid.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SubscribeBody'}
            examples:
              v3.mqtt_subscribe.request: {$ref: '#/components/examples/v3.mqtt_subscribe.request'}
              v3e.subscribe_unknown.request: {$ref: '#/components/examples/v3e.subscribe_unknown.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.mqtt_subscribe: {$ref: '#/components/examples/v3.mqtt_subscribe'}
                v3e.subscribe_unknown: {$ref: '#/components/examples/v3e.subscribe_unknown'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [107, 108, 112, 115]
      x-lacewing-examples:
        - id: v3.mqtt_subscribe
          section: Publish/Subscribe / Create a Subscription
          method: POST
          path: api/v3/mqtt/subscribe
          request: v3.mqtt_subscribe.request
          status: 200
          response: v3.mqtt_subscribe
          documented: true
        - id: v3e.subscribe_unknown
          section: Errors
          method: POST
          path: api/v3/mqtt/subscribe
          request: v3e.subscribe_unknown.request
          status: 200
          response: v3e.subscribe_unknown
          documented: false
  /mqtt/unsubscribe:
    post:
      operationId: mqtt_unsubscribe
      x-required-role: operator
      x-audit: request
      tags: [Messages]
      summary: Unsubscribe on behalf of a client
      description: >-
        Removes a subscription from the client's session, and succeeds even if the session does not have it. Returns code 112 if the client has no session, and 115 if the filter is malformed.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/UnsubscribeBody'}
            examples:
              v3.mqtt_unsubscribe.request: {$ref: '#/components/examples/v3.mqtt_unsubscribe.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.mqtt_unsubscribe: {$ref: '#/components/examples/v3.mqtt_unsubscribe'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [107, 108, 112, 115]
      x-lacewing-examples:
        - id: v3.mqtt_unsubscribe
          section: Publish/Subscribe / Unsubscribe Topic
          method: POST
          path: api/v3/mqtt/unsubscribe
          request: v3.mqtt_unsubscribe.request
          status: 200
          response: v3.mqtt_unsubscribe
          documented: true
  /plugins:
    get:
      operationId: list_all_plugins
      x-required-role: viewer
      tags: [Plugins]
      summary: List the plugins of every node
      description: Sorted by name within each node.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListAllPluginsAnswer'}
              examples:
                v3.list_all_plugins: {$ref: '#/components/examples/v3.list_all_plugins'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_all_plugins
          section: Plugins / List all Plugins of Cluster
          method: GET
          path: api/v3/plugins/
          status: 200
          response: v3.list_all_plugins
          documented: true
  '/nodes/{node}/plugins':
    get:
      operationId: list_node_plugins
      x-required-role: viewer
      tags: [Plugins]
      summary: List the plugins of a node
      description: 'Sorted by name. An unknown node returns 404, and a node that is down fails with `nodedown`.'
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodePluginsAnswer'}
              examples:
                v3.list_node_plugins: {$ref: '#/components/examples/v3.list_node_plugins'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_node_plugins
          section: Plugins / List all Plugins of a Node
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/plugins/
          status: 200
          response: v3.list_node_plugins
          documented: true
  '/nodes/{node}/plugins/{plugin}/load':
    put:
      operationId: load_plugin
      x-required-role: admin
      tags: [Plugins]
      summary: Start a plugin on a node
      description: >-
        The state persists across restarts. The name may have the prefix `emqx_` or `emq_`. Fails with `already_started` if the plugin is running, and with `not_found` if it is an EMQ plugin that is not installed. An unknown plugin or node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/plugin'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.load_plugin: {$ref: '#/components/examples/v3.load_plugin'}
                v3e.plugin_started: {$ref: '#/components/examples/v3e.plugin_started'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [already_started, not_found]
      x-lacewing-codes: [102]
      x-lacewing-examples:
        - id: v3.load_plugin
          section: Plugins / Start a Plugin
          method: PUT
          path: api/v3/nodes/emqx@127.0.0.1/plugins/emqx_auth_clientid/load
          status: 200
          response: v3.load_plugin
          documented: true
        - id: v3e.plugin_started
          section: Errors
          method: PUT
          path: api/v3/nodes/emqx@127.0.0.1/plugins/emqx_recon/load
          status: 200
          response: v3e.plugin_started
          documented: true
        - id: v3e.plugin_unknown
          section: Errors
          method: PUT
          path: api/v3/nodes/emqx@127.0.0.1/plugins/emqx_nosuch/load
          status: 404
          response: v3e.plugin_unknown
          mediaType: text/plain
          documented: false
  '/nodes/{node}/plugins/{plugin}/unload':
    put:
      operationId: unload_plugin
      x-required-role: admin
      tags: [Plugins]
      summary: Stop a plugin on a node
      description: >-
        The state persists across restarts. Fails with `not_started` if the plugin is not running, and with `not_found` if it is an EMQ plugin that is not installed. An unknown plugin or node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/plugin'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.unload_plugin: {$ref: '#/components/examples/v3.unload_plugin'}
                v3e.plugin_not_started: {$ref: '#/components/examples/v3e.plugin_not_started'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [not_started, not_found]
      x-lacewing-codes: [102]
      x-lacewing-examples:
        - id: v3.unload_plugin
          section: Plugins / Start a Plugin
          method: PUT
          path: api/v3/nodes/emqx@127.0.0.1/plugins/emqx_auth_clientid/unload
          status: 200
          response: v3.unload_plugin
          documented: true
        - id: v3e.plugin_not_started
          section: Errors
          method: PUT
          path: api/v3/nodes/emqx@127.0.0.1/plugins/emqx_reloader/unload
          status: 200
          response: v3e.plugin_not_started
          documented: false
  /listeners:
    get:
      operationId: list_listeners
      x-required-role: viewer
      tags: [Listeners]
      summary: List the listeners of every node
      description: Returns the open listeners with their bound addresses.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListListenersAnswer'}
              examples:
                v3.list_listeners: {$ref: '#/components/examples/v3.list_listeners'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_listeners
          section: Listeners / List all Listeners of Cluster
          method: GET
          path: api/v3/listeners/
          status: 200
          response: v3.list_listeners
          documented: true
  '/nodes/{node}/listeners':
    get:
      operationId: list_node_listeners
      x-required-role: viewer
      tags: [Listeners]
      summary: List the listeners of a node
      description: >-
        Returns the node's open listeners with their bound addresses. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodeListenersAnswer'}
              examples:
                v3.list_node_listeners: {$ref: '#/components/examples/v3.list_node_listeners'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_node_listeners
          section: Listeners / list all Listeners of a Node
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/listeners
          status: 200
          response: v3.list_node_listeners
          documented: true
  /metrics:
    get:
      operationId: list_all_metrics
      x-required-role: viewer
      x-health: true
      tags: [Metrics]
      summary: Show the metrics of every node
      description: Returns each node's counters since its start. Every name is always present.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListAllMetricsAnswer'}
              examples:
                v3.list_all_metrics: {$ref: '#/components/examples/v3.list_all_metrics'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_all_metrics
          section: Statistics of packet sent and received / Get Statistics in the Cluster
          method: GET
          path: api/v3/metrics/
          status: 200
          response: v3.list_all_metrics
          documented: true
  '/nodes/{node}/metrics':
    get:
      operationId: list_node_metrics
      x-required-role: viewer
      x-health: true
      tags: [Metrics]
      summary: Show the metrics of a node
      description: >-
        Returns the node's counters since its start. Every name is always present. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodeMetricsAnswer'}
              examples:
                v3.list_node_metrics: {$ref: '#/components/examples/v3.list_node_metrics'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_node_metrics
          section: Statistics of packet sent and received / Get Statistics of specified Node
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/metrics/
          status: 200
          response: v3.list_node_metrics
          documented: true
  /stats:
    get:
      operationId: list_stats
      x-required-role: viewer
      x-health: true
      tags: [Statistics]
      summary: Show the statistics of every node
      description: "Returns each node's gauges and their high-water marks, in the same object as `node`."
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListStatsAnswer'}
              examples:
                v3.list_stats: {$ref: '#/components/examples/v3.list_stats'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_stats
          section: Statistics of connected session / Get Statistics of connected session of Cluster
          method: GET
          path: api/v3/stats/
          status: 200
          response: v3.list_stats
          documented: true
  '/nodes/{node}/stats':
    get:
      operationId: lookup_node_stats
      x-required-role: viewer
      x-health: true
      tags: [Statistics]
      summary: Show the statistics of a node
      description: >-
        Returns the gauges and their high-water marks. Every name is always present. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupNodeStatsAnswer'}
              examples:
                v3.lookup_node_stats: {$ref: '#/components/examples/v3.lookup_node_stats'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.lookup_node_stats
          section: Statistics of connected session / Get Statistics of connected session on specified node
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/stats/
          status: 200
          response: v3.lookup_node_stats
          documented: true
  /configs:
    get:
      operationId: get_all_configs
      x-required-role: viewer
      tags: [Configuration]
      summary: List the configuration of every node
      description: Returns the settings that can be changed at run time.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/GetAllConfigsAnswer'}
              examples:
                v3.get_all_configs: {$ref: '#/components/examples/v3.get_all_configs'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.get_all_configs
          section: Hot configuration / Get Modifiable configuration items of Cluster
          method: GET
          path: api/v3/configs/
          status: 200
          response: v3.get_all_configs
          documented: true
  '/nodes/{node}/configs':
    get:
      operationId: get_node_configs
      x-required-role: viewer
      tags: [Configuration]
      summary: List the configuration of a node
      description: >-
        Returns the settings that can be changed at run time. (The index of operations also calls this one `get_all_configs`.) An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/GetNodeConfigsAnswer'}
              examples:
                v3.get_node_configs_corrected: {$ref: '#/components/examples/v3.get_node_configs_corrected'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.get_node_configs
          section: Hot configuration / Get Modifiable configuration items of specified node
          method: GET
          path: 'api/v3/nodes/${node}/configs/'
          status: 200
          responseValue: {code: 0}
          documented: true
          contradiction: C12
        - id: v3.get_node_configs_corrected
          section: Hot configuration
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/configs/
          status: 200
          response: v3.get_node_configs_corrected
          documented: false
  '/configs/{app}':
    put:
      operationId: update_config
      x-required-role: admin
      tags: [Configuration]
      summary: Change a setting on every node
      description: >-
        The change takes effect immediately and persists across restarts. Fails if the application has no such key or the value is invalid.
      parameters: [{$ref: '#/components/parameters/app'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ConfigChange'}
            examples:
              v3.update_config.request: {$ref: '#/components/examples/v3.update_config.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.update_config: {$ref: '#/components/examples/v3.update_config'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108]
      x-lacewing-examples:
        - id: v3.update_config
          section: Hot configuration / Modify configuration items of Cluster
          method: PUT
          path: 'api/v3/configs/:app'
          request: v3.update_config.request
          status: 200
          response: v3.update_config
          documented: true
  '/nodes/{node}/configs/{app}':
    put:
      operationId: update_node_config
      x-required-role: admin
      tags: [Configuration]
      summary: Change a setting on one node
      description: >-
        The same as `update_config`, for one node only. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/app'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ConfigChange'}
            examples:
              v3.update_node_config.request: {$ref: '#/components/examples/v3.update_node_config.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.update_node_config: {$ref: '#/components/examples/v3.update_node_config'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108]
      x-lacewing-examples:
        - id: v3.update_node_config
          section: Hot configuration / Modify configuration items of specified node
          method: PUT
          path: 'api/v3/nodes/${node}/configs/:app'
          request: v3.update_node_config.request
          status: 200
          response: v3.update_node_config
          documented: true
  '/nodes/{node}/plugin_configs/{plugin}':
    get:
      operationId: get_plugin_configs
      x-required-role: viewer
      tags: [Configuration]
      summary: Show the settings of a plugin
      description: >-
        Returns the values as they were written. `required` is true for keys that are set, and false for keys that are only known. An unknown plugin or node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/plugin'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/GetPluginConfigsAnswer'}
              examples:
                v3.get_plugin_configs: {$ref: '#/components/examples/v3.get_plugin_configs'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.get_plugin_configs
          section: Hot configuration
          method: GET
          path: api/v3/nodes/emqx@127.0.0.1/plugin_configs/emqx_reloader
          status: 200
          response: v3.get_plugin_configs
          documented: false
    put:
      operationId: update_plugin_configs
      x-required-role: admin
      tags: [Configuration]
      summary: Replace the settings of a plugin
      description: >-
        Replaces all settings of the plugin. An active plugin is restarted before the response is sent. An unknown key or an invalid value changes nothing and fails with the reason as the message. In the items dialect, the status for an unknown key is 422. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/plugin'}]
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PluginConfigValues'}
            examples:
              v3.update_plugin_configs.request: {$ref: '#/components/examples/v3.update_plugin_configs.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.update_plugin_configs: {$ref: '#/components/examples/v3.update_plugin_configs'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 108]
      x-lacewing-examples:
        - id: v3.update_plugin_configs
          section: Hot configuration
          method: PUT
          path: api/v3/nodes/emqx@127.0.0.1/plugin_configs/emqx_reloader
          request: v3.update_plugin_configs.request
          status: 200
          response: v3.update_plugin_configs
          documented: false
  /rules:
    get:
      operationId: list_rules
      x-required-role: admin
      tags: [Rules]
      summary: List rules
      description: 'Lists all rules, in every dialect.'
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleRowsEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
    post:
      operationId: create_rule
      x-required-role: admin
      tags: [Rules]
      summary: Create or test a rule
      description: 'Creates a rule in dialect 3 and returns it. With `test`, runs the statement on `ctx` and returns its row, or the list of rows for FOREACH, or code 404 if it yields none.'
      requestBody:
        required: false
        content: {application/json: {schema: {$ref: '#/components/schemas/NewRule'}}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleEngineAnswer'}}}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [108]
  '/rules/{id}':
    get:
      operationId: show_rule
      x-required-role: admin
      tags: [Rules]
      summary: Get a rule
      description: 'An unknown ID gives code 404.'
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleRowEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
    delete:
      operationId: delete_rule
      x-required-role: admin
      tags: [Rules]
      summary: Delete a rule
      description: 'An unknown ID gives code 404.'
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleEngineAnswer'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
  /actions:
    get:
      operationId: list_actions
      x-required-role: admin
      tags: [Rules]
      summary: List the actions of rules
      description: 'An unknown event gives code 400.'
      parameters:
        - {name: for, in: query, description: Only the actions for this event., schema: {type: string}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleActionTypesEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
  '/actions/{name}':
    get:
      operationId: show_action
      x-required-role: admin
      tags: [Rules]
      summary: Get an action
      description: 'An unknown name gives code 404.'
      parameters:
        - {name: name, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleActionTypeEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
  /resources:
    get:
      operationId: list_resources
      x-required-role: admin
      tags: [Rules]
      summary: List resources
      description: 'Secrets are masked.'
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResourceRowsEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
    post:
      operationId: create_resource
      x-required-role: admin
      tags: [Rules]
      summary: Create or test a resource
      description: 'With `test`, only connects, and a failure gives code 500.'
      requestBody:
        required: false
        content: {application/json: {schema: {$ref: '#/components/schemas/NewResource'}}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResourceRowEnvelope'}}}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [108]
  '/resources/{id}':
    get:
      operationId: show_resource
      x-required-role: admin
      tags: [Rules]
      summary: Get a resource
      description: 'The response includes the status on each node. An unknown ID gives code 404.'
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResourceRowEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
    post:
      operationId: start_resource
      x-required-role: admin
      tags: [Rules]
      summary: Reconnect a resource
      description: 'An unknown ID gives code 400.'
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleEngineAnswer'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
    delete:
      operationId: delete_resource
      x-required-role: admin
      tags: [Rules]
      summary: Delete a resource
      description: 'A resource that a rule uses gives code 400.'
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleEngineAnswer'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
  '/resource_status/{id}':
    get:
      operationId: get_resource_status
      x-required-role: admin
      tags: [Rules]
      summary: Get the status of a resource
      description: 'Returns the status on the node that received the request. An unknown ID gives code 400.'
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResourceStatusEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
  /resource_types:
    get:
      operationId: list_resource_types
      x-required-role: admin
      tags: [Rules]
      summary: List the types of resources
      description: 'The only type is `web_hook`. The Lacewing API has the other sinks.'
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResourceTypesEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
  '/resource_types/{name}':
    get:
      operationId: show_resource_type
      x-required-role: admin
      tags: [Rules]
      summary: Get a type of resource
      description: 'An unknown name gives code 404.'
      parameters:
        - {name: name, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResourceTypeEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
  '/resource_types/{name}/resources':
    get:
      operationId: list_resources_by_type
      x-required-role: admin
      tags: [Rules]
      summary: List the resources of a type
      description: 'The list is empty for an unknown type.'
      parameters:
        - {name: name, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/ResourceRowsEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
  /rule_events:
    get:
      operationId: list_events
      x-required-role: admin
      tags: [Rules]
      summary: List the events of rules
      description: 'Describes the events of dialect 3.'
      responses:
        '200':
          description: The result, or an error code.
          content: {application/json: {schema: {$ref: '#/components/schemas/RuleEventsEnvelope'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
  /alarms:
    get:
      operationId: list_all_alarms
      x-required-role: viewer
      x-health: true
      tags: [Alarms]
      summary: List the alarms of every node
      description: 'Returns the active alarms, by node.'
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListAllAlarmsAnswer'}
              examples:
                v3.list_all_alarms: {$ref: '#/components/examples/v3.list_all_alarms'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_all_alarms
          section: Alarms / Get Modifiable alarms of specified node
          method: GET
          path: api/v3/alarms/
          status: 200
          response: v3.list_all_alarms
          documented: true
  '/alarms/{node}':
    get:
      operationId: list_node_alarms
      x-required-role: viewer
      x-health: true
      tags: [Alarms]
      summary: List the alarms of a node
      description: >-
        Returns the active alarms. An unknown node returns 404, and a node that is down fails with `nodedown`.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListNodeAlarmsAnswer'}
              examples:
                v3.list_node_alarms: {$ref: '#/components/examples/v3.list_node_alarms'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_node_alarms
          section: Alarms / Get Modifiable alarms of Cluster
          method: GET
          path: api/v3/alarms/emqx@127.0.0.1
          status: 200
          response: v3.list_node_alarms
          documented: true
  /banned:
    get:
      operationId: list_banned
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Banned]
      summary: List the bans
      description: >-
        Lists the active bans. Rows are in a fixed order, so consecutive pages do not overlap or skip rows. A page past the end is empty. A non-numeric page or limit, or a limit below 1, returns 500 `Internal Error`.
      parameters: [{$ref: '#/components/parameters/_page'}, {$ref: '#/components/parameters/_limit'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListBannedAnswer'}
              examples:
                v3.list_banned: {$ref: '#/components/examples/v3.list_banned'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v3.list_banned
          section: Banned / List all Banned of Cluster
          method: GET
          path: api/v3/banned/
          query: {_page: '1', _limit: '10000'}
          status: 200
          response: v3.list_banned
          documented: true
    post:
      operationId: create_banned
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-leased: true
      x-redact: false
      tags: [Banned]
      summary: 'Ban a client ID, username or address'
      description: >-
        Rejects matching clients at their next CONNECT, until `until` or permanently. Connected clients are not disconnected. A ban replaces any earlier ban with the same `as` and `who`. An `ip_address` must be an IPv4 or IPv6 address, or a CIDR range (108). The response echoes the request. A ban whose `until` is in the past is accepted, as in EMQ X, but bans nobody: the response then has the header `X-Ban-Ended: true`, and the node logs a warning.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Ban'}
            examples:
              v3.create_banned.request: {$ref: '#/components/examples/v3.create_banned.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/CreateBannedAnswer'}
              examples:
                v3.create_banned: {$ref: '#/components/examples/v3.create_banned'}
                v3e.banned_missing: {$ref: '#/components/examples/v3e.banned_missing'}
                v3e.banned_bad_as: {$ref: '#/components/examples/v3e.banned_bad_as'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [107, 108]
      x-lacewing-examples:
        - id: v3.create_banned
          section: Banned / Create a Banned
          method: POST
          path: api/v3/banned/
          request: v3.create_banned.request
          status: 200
          response: v3.create_banned
          documented: true
        - id: v3e.banned_missing
          section: Errors
          method: POST
          path: api/v3/banned/
          rawBody: '{"who": "x"}'
          status: 200
          response: v3e.banned_missing
          documented: false
        - id: v3e.banned_bad_as
          section: Errors
          method: POST
          path: api/v3/banned/
          rawBody: '{"who": "x", "as": "nick"}'
          status: 200
          response: v3e.banned_bad_as
          documented: false
  '/banned/{who}':
    delete:
      operationId: delete_banned
      x-required-role: operator
      x-also-allowed: [provisioner]
      x-leased: true
      tags: [Banned]
      summary: Lift a ban
      description: >-
        `as` is required, either in the query or in a JSON body. Lifting a ban that does not exist succeeds.
      parameters: [{$ref: '#/components/parameters/who'}, {$ref: '#/components/parameters/as'}]
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/BanKindBody'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.delete_banned: {$ref: '#/components/examples/v3.delete_banned'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [107, 108]
      x-lacewing-examples:
        - id: v3.delete_banned
          section: Banned / Delete a Banned
          method: DELETE
          path: 'api/v3/banned/${who}'
          query: {as: '${as}'}
          status: 200
          response: v3.delete_banned
          documented: true
  /apps:
    get:
      operationId: list_apps
      x-required-role: viewer
      tags: [Applications]
      summary: List the API keys
      description: Secrets are not included.
      security: [{adminUser: []}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListAppsAnswer'}
              examples:
                v3.list_apps: {$ref: '#/components/examples/v3.list_apps'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-examples:
        - id: v3.list_apps
          section: Applications
          method: GET
          path: api/v3/apps/
          status: 200
          response: v3.list_apps
          documented: false
    post:
      operationId: add_app
      x-required-role: admin
      tags: [Applications]
      summary: Create an API key
      description: >-
        Returns the secret, which is generated if the request has none. Fails with `alread_existed` (sic) if the ID is taken.
      security: [{adminUser: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewApp'}
            examples:
              v3.add_app.request: {$ref: '#/components/examples/v3.add_app.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/AddAppAnswer'}
              examples:
                v3.add_app: {$ref: '#/components/examples/v3.add_app'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-refusals: [alread_existed]
      x-lacewing-codes: [102, 107, 108]
      x-lacewing-examples:
        - id: v3.add_app
          section: Applications
          method: POST
          path: api/v3/apps/
          request: v3.add_app.request
          status: 200
          response: v3.add_app
          documented: false
  '/apps/{appid}':
    get:
      operationId: lookup_app
      x-required-role: admin
      x-audit: always
      tags: [Applications]
      summary: Show an API key
      description: 'Returns the key with its secret, or an empty list if it does not exist.'
      security: [{adminUser: []}]
      parameters: [{$ref: '#/components/parameters/appid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupAppAnswer'}
              examples:
                v3.lookup_app: {$ref: '#/components/examples/v3.lookup_app'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-examples:
        - id: v3.lookup_app
          section: Applications
          method: GET
          path: api/v3/apps/123456
          status: 200
          response: v3.lookup_app
          documented: false
    put:
      operationId: update_app
      x-required-role: admin
      tags: [Applications]
      summary: Change an API key
      description: >-
        Replaces the name, description, status and expiry time. Fails with `ont_found` (sic) if the key does not exist. To change only some fields, use `PATCH /api_keys/{id}` of the Lacewing API.
      security: [{adminUser: []}]
      parameters: [{$ref: '#/components/parameters/appid'}]
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/AppChange'}
            examples:
              v3.update_app.request: {$ref: '#/components/examples/v3.update_app.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.update_app: {$ref: '#/components/examples/v3.update_app'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-refusals: [ont_found]
      x-lacewing-codes: [102, 108]
      x-lacewing-examples:
        - id: v3.update_app
          section: Applications
          method: PUT
          path: api/v3/apps/123456
          request: v3.update_app.request
          status: 200
          response: v3.update_app
          documented: false
    delete:
      operationId: del_app
      x-required-role: admin
      tags: [Applications]
      summary: Delete an API key
      description: Succeeds even if the key does not exist.
      security: [{adminUser: []}]
      parameters: [{$ref: '#/components/parameters/appid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.del_app: {$ref: '#/components/examples/v3.del_app'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-examples:
        - id: v3.del_app
          section: Applications
          method: DELETE
          path: api/v3/apps/123456
          status: 200
          response: v3.del_app
          documented: false
  /users:
    get:
      operationId: list_users
      x-required-role: viewer
      x-redact: false
      tags: [Users]
      summary: List the admin users
      description: 'Returns names and tags, but never passwords.'
      security: [{adminUser: []}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListUsersAnswer'}
              examples:
                v3.list_users: {$ref: '#/components/examples/v3.list_users'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-examples:
        - id: v3.list_users
          section: Users
          method: GET
          path: api/v3/users/
          status: 200
          response: v3.list_users
          documented: false
    post:
      operationId: create_user
      x-required-role: admin
      tags: [Users]
      summary: Create an admin user
      description: >-
        Fails with `Username or password undefined` if either is empty, and with `username already exist` if the name is taken.
      security: [{adminUser: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewUser'}
            examples:
              v3.create_user.request: {$ref: '#/components/examples/v3.create_user.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.create_user: {$ref: '#/components/examples/v3.create_user'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-refusals: [Username or password undefined, username already exist]
      x-lacewing-codes: [102, 107, 108]
      x-lacewing-examples:
        - id: v3.create_user
          section: Users
          method: POST
          path: api/v3/users/
          request: v3.create_user.request
          status: 200
          response: v3.create_user
          documented: false
  '/users/{name}':
    put:
      operationId: update_user
      x-required-role: admin
      tags: [Users]
      summary: Change the tags of an admin user
      description: >-
        Changes only the tags, and ignores a username or password in the body. Fails with `Username Not Found` if the user does not exist.
      security: [{adminUser: []}]
      parameters: [{$ref: '#/components/parameters/name'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/UserTags'}
            examples:
              v3.update_user.request: {$ref: '#/components/examples/v3.update_user.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.update_user: {$ref: '#/components/examples/v3.update_user'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-refusals: [Username Not Found]
      x-lacewing-codes: [102, 107, 108]
      x-lacewing-examples:
        - id: v3.update_user
          section: Users
          method: PUT
          path: api/v3/users/test_user
          request: v3.update_user.request
          status: 200
          response: v3.update_user
          documented: false
    delete:
      operationId: delete_user
      x-required-role: admin
      tags: [Users]
      summary: Delete an admin user
      description: >-
        Fails with `Cannot delete admin` for `admin`, and with `Username Not Found` if the user does not exist.
      security: [{adminUser: []}]
      parameters: [{$ref: '#/components/parameters/name'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.delete_user: {$ref: '#/components/examples/v3.delete_user'}
                v3e.delete_admin: {$ref: '#/components/examples/v3e.delete_admin'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-refusals: [Cannot delete admin, Username Not Found]
      x-lacewing-codes: [102]
      x-lacewing-examples:
        - id: v3.delete_user
          section: Users
          method: DELETE
          path: api/v3/users/test_user
          status: 200
          response: v3.delete_user
          documented: false
        - id: v3e.delete_admin
          section: Errors
          method: DELETE
          path: api/v3/users/admin
          status: 200
          response: v3e.delete_admin
          documented: false
  /auth:
    post:
      operationId: auth_user
      x-required-role: none
      x-audit: login
      tags: [Users]
      summary: Check a username and password
      description: >-
        Checks the credentials in the body without creating a login session, and needs no authentication itself. Fails with `Password Error` or `Username Not Found`. Too many failures return HTTP 429.
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Credentials'}
            examples:
              v3.auth_user.request: {$ref: '#/components/examples/v3.auth_user.request'}
              v3e.auth_failed.request: {$ref: '#/components/examples/v3e.auth_failed.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.auth_user: {$ref: '#/components/examples/v3.auth_user'}
                v3e.auth_failed: {$ref: '#/components/examples/v3e.auth_failed'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-refusals: [Password Error, Username Not Found]
      x-lacewing-codes: [102, 107, 108]
      x-lacewing-examples:
        - id: v3.auth_user
          section: Users
          method: POST
          path: api/v3/auth
          request: v3.auth_user.request
          status: 200
          response: v3.auth_user
          documented: false
        - id: v3e.auth_failed
          section: Errors
          method: POST
          path: api/v3/auth
          request: v3e.auth_failed.request
          status: 200
          response: v3e.auth_failed
          documented: false
  '/change_pwd/{username}':
    put:
      operationId: change_pwd
      x-required-role: admin
      x-checks-password: true
      x-allow-self: username
      tags: [Users]
      summary: Change the password of an admin user
      description: >-
        Send either `new_pwd` and `old_pwd`, or `password` and `oldpassword`. An incomplete pair is error 107. Fails with `Password Error` if the old password is wrong, and with `Username Not Found` if the user does not exist.
      security: [{adminUser: []}]
      parameters: [{$ref: '#/components/parameters/username'}]
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ChangePassword'}
            examples:
              v3.change_pwd.request: {$ref: '#/components/examples/v3.change_pwd.request'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
              examples:
                v3.change_pwd: {$ref: '#/components/examples/v3.change_pwd'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [dashboard]
      x-lacewing-refusals: [Password Error, Username Not Found]
      x-lacewing-codes: [102, 107, 108]
      x-lacewing-examples:
        - id: v3.change_pwd
          section: Users
          method: PUT
          path: api/v3/change_pwd/test_user
          request: v3.change_pwd.request
          status: 200
          response: v3.change_pwd
          documented: false
  /auth_clientid:
    get:
      operationId: list_clientid
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Credentials]
      summary: List the client IDs that have credentials
      description: >-
        Lists the client IDs stored by the plugin `emqx_auth_clientid`, in a fixed order. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_clientid` is loaded.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListClientidAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
    post:
      operationId: add_clientid
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Credentials]
      summary: Add credentials for a client ID
      description: >-
        Both fields must be non-empty strings (108). Fails with `existed` if the client ID already has credentials. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_clientid` is loaded.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ClientidCredentials'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [existed]
      x-lacewing-codes: [102, 107, 108]
  '/auth_clientid/{clientid}':
    get:
      operationId: lookup_clientid
      x-required-role: admin
      x-audit: always
      tags: [Credentials]
      summary: Show the credentials of a client ID
      description: >-
        The password is shown as the stored hash. Fails with `not_found` if there are no such credentials. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_clientid` is loaded.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupClientidAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [not_found]
      x-lacewing-codes: [102]
    put:
      operationId: update_clientid
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Credentials]
      summary: Change the password of a client ID
      description: >-
        Fails with `not_found` if there are no such credentials. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_clientid` is loaded.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PasswordChange'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [not_found]
      x-lacewing-codes: [102, 107, 108]
    delete:
      operationId: delete_clientid
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Credentials]
      summary: Delete the credentials of a client ID
      description: >-
        Succeeds even if there are none. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_clientid` is loaded.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
  /auth_username:
    get:
      operationId: list_username
      x-required-role: viewer
      x-also-allowed: [provisioner]
      x-redact: false
      tags: [Credentials]
      summary: List the usernames that have credentials
      description: >-
        Lists the usernames stored by the plugin `emqx_auth_username`, in a fixed order. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_username` is loaded.
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListUsernameAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
    post:
      operationId: add_username
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Credentials]
      summary: Add credentials for a username
      description: >-
        Both fields must be non-empty strings (108). Fails with `existed` if the username already has credentials. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_username` is loaded.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/UsernameCredentials'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [existed]
      x-lacewing-codes: [102, 107, 108]
  '/auth_username/{username}':
    get:
      operationId: lookup_username
      x-required-role: admin
      x-audit: always
      tags: [Credentials]
      summary: Show the credentials of a username
      description: >-
        The password is shown as the stored hash. Fails with `not_found` if there are no such credentials. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_username` is loaded.
      parameters: [{$ref: '#/components/parameters/username'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LookupUsernameAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [not_found]
      x-lacewing-codes: [102]
    put:
      operationId: update_username
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Credentials]
      summary: Change the password of a username
      description: >-
        Fails with `not_found` if there are no such credentials. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_username` is loaded.
      parameters: [{$ref: '#/components/parameters/username'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PasswordChange'}
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-refusals: [not_found]
      x-lacewing-codes: [102, 107, 108]
    delete:
      operationId: delete_username
      x-required-role: admin
      x-also-allowed: [provisioner]
      tags: [Credentials]
      summary: Delete the credentials of a username
      description: >-
        Succeeds even if there are none. This operation was added in EMQ X 3.1. It returns 404 unless the plugin `emqx_auth_username` is loaded.
      parameters: [{$ref: '#/components/parameters/username'}]
      responses:
        '200':
          description: The result, or an error code.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DoneAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '500': {$ref: '#/components/responses/Failed'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
components:
  securitySchemes:
    application:
      type: http
      scheme: basic
      description: "An API key's ID and secret, on the API listener. Admin users are not accepted there."
    adminUser:
      type: http
      scheme: basic
      description: "An admin user's name and password, on the dashboard listener. API keys are not accepted there."
  parameters:
    node:
      name: node
      in: path
      required: true
      description: Node name. `@` may be raw or encoded as `%40`.
      schema: {type: string, minLength: 1}
      example: emqx@127.0.0.1
    clientid:
      name: clientid
      in: path
      required: true
      description: 'MQTT client ID, percent-decoded once. It may contain raw slashes.'
      schema: {type: string, minLength: 1}
    topic:
      name: topic
      in: path
      required: true
      description: >-
        MQTT topic filter, percent-decoded once. It may contain raw slashes. `+` remains a plus sign, and `#` must be encoded as `%23`.
      schema: {type: string, minLength: 1}
    plugin:
      name: plugin
      in: path
      required: true
      description: Plugin name.
      schema: {type: string, minLength: 1}
    app:
      name: app
      in: path
      required: true
      description: 'Application that the key belongs to, such as `emqx`.'
      schema: {type: string, minLength: 1}
    who:
      name: who
      in: path
      required: true
      description: 'The banned client ID, username or address, percent-decoded once.'
      schema: {type: string, minLength: 1}
    appid:
      name: appid
      in: path
      required: true
      description: ID of the API key.
      schema: {type: string, minLength: 1}
    name:
      name: name
      in: path
      required: true
      description: Name of an admin user.
      schema: {type: string, minLength: 1}
    username:
      name: username
      in: path
      required: true
      description: Username.
      schema: {type: string, minLength: 1}
    as:
      name: as
      in: query
      description: The type of `who`. It is required either here or in the body.
      schema: {$ref: '#/components/schemas/BanKind'}
    _page:
      name: _page
      in: query
      description: 'Page number, starting at 1. Lower values mean 1.'
      x-go-name: Page
      schema: {type: integer, default: 1}
    _limit:
      name: _limit
      in: query
      description: Rows per page. The default is `management.max_row_limit`.
      x-go-name: Limit
      schema: {type: integer, minimum: 1, default: 10000}
  responses:
    BadRequest:
      description: The body is not JSON.
      content:
        text/plain:
          schema: {type: string, pattern: '^Bad Request'}
          examples:
            v3e.not_json: {$ref: '#/components/examples/v3e.not_json'}
    Forbidden:
      description: The caller's role does not allow the operation.
      content: {text/plain: {schema: {type: string}}}
    Unauthorized:
      description: Credentials are missing or wrong.
      headers:
        WWW-Authenticate:
          description: >-
            `Basic Realm="minirest-server"` on the API listener, `Basic Realm="emqx control center"` on the dashboard listener.
          schema: {type: string}
      content:
        text/plain:
          schema: {type: string, enum: ['UNAUTHORIZED']}
          examples:
            v3e.unauthorized: {$ref: '#/components/examples/v3e.unauthorized'}
    Rejected:
      description: A login token has expired, or the default password was used from another machine.
      content: {text/plain: {schema: {type: string}}}
    NotFound:
      description: 'Unknown path, method, node or plugin, or an operation that this listener does not serve.'
      content:
        text/plain:
          schema: {type: string, enum: ['Not found.']}
          examples:
            v3e.plugin_unknown: {$ref: '#/components/examples/v3e.plugin_unknown'}
            v3e.unknown_node: {$ref: '#/components/examples/v3e.unknown_node'}
            v3e.no_such_path: {$ref: '#/components/examples/v3e.no_such_path'}
    TooSlow:
      description: The request body did not arrive in time.
      content:
        text/plain:
          schema: {type: string, enum: ['Request Timeout']}
    TooLarge:
      description: The request body is larger than 1 MiB.
      content:
        text/plain:
          schema: {type: string, enum: ['Request Entity Too Large']}
    TooManyFailures:
      description: Too many failed logins from this address.
      headers:
        Retry-After:
          description: Seconds to wait before the next attempt.
          schema: {type: integer, minimum: 1}
      content:
        text/plain:
          schema: {type: string, enum: ['Too Many Requests']}
    Failed:
      description: An internal error or invalid paging parameters.
      content:
        text/plain:
          schema: {type: string, enum: ['Internal Error']}
    NoLeader:
      description: 'The cluster currently has no leader, or a node that may have the client is silent and has not been marked down. In the items dialect, `quota_exceeded` means that a full queue or store has rejected a published message.'
      headers:
        Retry-After:
          description: Seconds to wait before the next attempt.
          schema: {type: integer, minimum: 1}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Failure'}
  schemas:
    EmptyList: {type: array, description: 'An empty list: nothing found.', maxItems: 0, items: {type: string}}
    Count: {type: integer, format: int64, description: A non-negative count., minimum: 0}
    Undefined:
      type: string
      description: The placeholder for an absent value.
      enum: [undefined]
      x-enum-varnames: [UndefinedValue]
    UnixTime: {type: integer, format: int64, description: Seconds since 1970-01-01 UTC.}
    Deadline:
      description: 'Expiry time in Unix seconds, or `undefined` if it never expires.'
      oneOf: [{$ref: '#/components/schemas/UnixTime'}, {$ref: '#/components/schemas/Undefined'}]
    LocalTime:
      type: string
      description: 'Local time of the server, `YYYY-MM-DD HH:MM:SS`.'
      pattern: '^\d{4}-\d{2}-\d{2} \d{2}:\d{2}:\d{2}$'
    Uptime:
      type: string
      description: 'Time since the start, largest unit first, such as `3 days,18 hours, 25 minutes, 11 seconds`.'
      pattern: '^(((\d+ days,)?\d+ hours, )?\d+ minutes, )?\d+ seconds$'
    OtpRelease:
      type: string
      description: "The runtime version in EMQ X's format, such as `R21/10.0.5`."
      pattern: '^R[^/]+/.+$'
    Memory:
      type: string
      description: 'A memory size with two decimals and a binary unit, such as `77.45M`.'
      pattern: '^\d+\.\d{2}[KMG]$'
    Load: {type: string, description: Load average with two decimals., pattern: '^\d+\.\d{2}$'}
    RunningStatus: {type: string, enum: [Running], x-enum-varnames: [Running]}
    StoppedStatus: {type: string, enum: [Stopped], x-enum-varnames: [Stopped]}
    NodeName: {type: string, description: 'Node name, such as `emqx@127.0.0.1`.'}
    ClientID: {type: string, description: MQTT client ID.}
    ClientUsername: {type: string, description: "The client's username, or `undefined` if it has none."}
    TopicName: {type: string, description: MQTT topic name or topic filter.}
    Qos: {type: integer, description: MQTT quality of service., minimum: 0, maximum: 2}
    ApiRow:
      type: object
      required: [name, method, path, descr]
      properties:
        name: {type: string, description: Name of the operation.}
        method: {type: string}
        path:
          type: string
          description: >-
            Path under `/api/v3`, with a colon before each parameter. As in the EMQ X documentation, some paths have no leading slash.
        descr: {type: string}
    Broker:
      type: object
      description: A running node.
      required: [datetime, node_status, otp_release, sysdescr, uptime, version]
      properties:
        datetime: {$ref: '#/components/schemas/LocalTime'}
        node_status: {$ref: '#/components/schemas/RunningStatus'}
        otp_release: {$ref: '#/components/schemas/OtpRelease'}
        sysdescr: {type: string, description: Name and version of the server.}
        uptime: {$ref: '#/components/schemas/Uptime'}
        version: {type: string, description: Release that the API is compatible with.}
    NamedBroker:
      type: object
      description: 'A running node, with its name.'
      required: [node, datetime, node_status, otp_release, sysdescr, uptime, version]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        datetime: {$ref: '#/components/schemas/LocalTime'}
        node_status: {$ref: '#/components/schemas/RunningStatus'}
        otp_release: {$ref: '#/components/schemas/OtpRelease'}
        sysdescr: {type: string, description: Name and version of the server.}
        uptime: {$ref: '#/components/schemas/Uptime'}
        version: {type: string, description: Release that the API is compatible with.}
    StoppedBroker:
      type: object
      description: A cluster member that is not running.
      required: [node, node_status]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        node_status: {$ref: '#/components/schemas/StoppedStatus'}
    BrokerRow:
      oneOf: [{$ref: '#/components/schemas/NamedBroker'}, {$ref: '#/components/schemas/StoppedBroker'}]
    NodeFigures:
      type: object
      description: 'Resource usage of a running node, with memory in bytes.'
      required:
        - connections
        - load1
        - load5
        - load15
        - max_fds
        - memory_total
        - memory_used
        - name
        - node_status
        - otp_release
        - process_available
        - process_used
        - uptime
        - version
      properties:
        connections: {type: integer, minimum: 0, description: Number of connected clients.}
        load1: {$ref: '#/components/schemas/Load'}
        load5: {$ref: '#/components/schemas/Load'}
        load15: {$ref: '#/components/schemas/Load'}
        max_fds: {type: integer, description: File descriptors that the process may open.}
        memory_total: {type: integer, format: int64, description: Memory in bytes., minimum: 0}
        memory_used: {type: integer, format: int64, description: Memory in bytes., minimum: 0}
        name: {$ref: '#/components/schemas/NodeName'}
        node_status: {$ref: '#/components/schemas/RunningStatus'}
        otp_release: {$ref: '#/components/schemas/OtpRelease'}
        process_available: {type: integer, description: Nominal limit on the number of tasks.}
        process_used: {type: integer, description: Number of running tasks (goroutines).}
        uptime: {$ref: '#/components/schemas/Uptime'}
        version: {type: string, description: Release that the API is compatible with.}
    RunningNode:
      type: object
      description: 'Resource usage of a running node, with memory formatted as text.'
      required:
        - connections
        - load1
        - load5
        - load15
        - max_fds
        - memory_total
        - memory_used
        - name
        - node
        - node_status
        - otp_release
        - process_available
        - process_used
        - uptime
        - version
      properties:
        connections: {type: integer, minimum: 0, description: Number of connected clients.}
        load1: {$ref: '#/components/schemas/Load'}
        load5: {$ref: '#/components/schemas/Load'}
        load15: {$ref: '#/components/schemas/Load'}
        max_fds: {type: integer, description: File descriptors that the process may open.}
        memory_total: {$ref: '#/components/schemas/Memory'}
        memory_used: {$ref: '#/components/schemas/Memory'}
        name: {$ref: '#/components/schemas/NodeName'}
        node: {$ref: '#/components/schemas/NodeName'}
        node_status: {$ref: '#/components/schemas/RunningStatus'}
        otp_release: {$ref: '#/components/schemas/OtpRelease'}
        process_available: {type: integer, description: Nominal limit on the number of tasks.}
        process_used: {type: integer, description: Number of running tasks (goroutines).}
        uptime: {$ref: '#/components/schemas/Uptime'}
        version: {type: string, description: Release that the API is compatible with.}
    StoppedNode:
      type: object
      description: A cluster member that is not running.
      required: [name, node, node_status]
      properties:
        name: {$ref: '#/components/schemas/NodeName'}
        node: {$ref: '#/components/schemas/NodeName'}
        node_status: {$ref: '#/components/schemas/StoppedStatus'}
    NodeRow: {oneOf: [{$ref: '#/components/schemas/RunningNode'}, {$ref: '#/components/schemas/StoppedNode'}]}
    PageMeta:
      type: object
      required: [page, limit, count]
      properties:
        page: {type: integer, description: The requested page number.}
        limit: {type: integer, description: The requested page size.}
        count: {type: integer, minimum: 0, description: Total number of rows on all pages.}
    ConnectionRow:
      type: object
      description: A connected client.
      required:
        - client_id
        - username
        - ipaddress
        - port
        - clean_start
        - proto_name
        - proto_ver
        - keepalive
        - connected_at
        - node
        - zone
        - mountpoint
        - is_super
        - is_bridge
        - peercert
        - will_topic
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        username: {$ref: '#/components/schemas/ClientUsername'}
        ipaddress: {type: string, description: The client's IP address.}
        port: {type: integer, minimum: 0, maximum: 65535, description: The client's port.}
        clean_start: {type: boolean, description: Whether the client asked for a clean start.}
        proto_name: {type: string, description: '`MQTT`, or `MQIsdp` for MQTT 3.1.'}
        proto_ver:
          type: integer
          minimum: 3
          maximum: 5
          description: 'Protocol level: 3 is MQTT 3.1, 4 is 3.1.1, 5 is 5.0.'
        keepalive: {type: integer, minimum: 0, maximum: 65535, description: Keep-alive interval in seconds.}
        connected_at: {$ref: '#/components/schemas/LocalTime'}
        node: {$ref: '#/components/schemas/NodeName'}
        zone: {type: string, description: 'Zone of the listener, such as `external`.'}
        mountpoint: {type: string, description: "Prefix of the client's topics, or `undefined` if there is none."}
        is_super: {type: boolean, description: Whether the client bypasses the access rules.}
        is_bridge: {type: boolean, description: Whether the client is a bridge.}
        peercert: {type: string, description: 'Subject of the client certificate, or `nossl` if there is none.'}
        will_topic: {type: string, description: 'Topic of the will message, or `undefined` if there is none.'}
        recv_oct: {type: integer, format: int64, description: Bytes received.}
        recv_cnt: {type: integer, format: int64, description: The same as `recv_pkt`.}
        recv_pkt: {type: integer, format: int64, description: MQTT packets received.}
        recv_msg: {type: integer, format: int64, description: Messages received.}
        send_oct: {type: integer, format: int64, description: Bytes sent.}
        send_cnt: {type: integer, format: int64, description: The same as `send_pkt`.}
        send_pkt: {type: integer, format: int64, description: MQTT packets sent.}
        send_msg: {type: integer, format: int64, description: Messages sent.}
        send_pend: {type: integer, format: int64, description: Bytes buffered for sending.}
        mailbox_len: {type: integer, format: int64, description: A metric of Erlang processes. Always 0 in Lacewing.}
        heap_size: {type: integer, format: int64, description: A metric of Erlang processes. Always 0 in Lacewing.}
        reductions: {type: integer, format: int64, description: A metric of Erlang processes. Always 0 in Lacewing.}
    SessionRow:
      type: object
      description: The session of a connected or offline client.
      required:
        - client_id
        - username
        - clean_start
        - binding
        - expiry_interval
        - created_at
        - node
        - subscriptions_count
        - max_subscriptions
        - inflight_len
        - max_inflight
        - mqueue_len
        - max_mqueue
        - mqueue_dropped
        - awaiting_rel_len
        - max_awaiting_rel
        - deliver_msg
        - enqueue_msg
        - mailbox_len
        - heap_size
        - reductions
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        username: {$ref: '#/components/schemas/ClientUsername'}
        clean_start: {type: boolean}
        binding: {type: string, enum: [local, remote], description: Always `local` in Lacewing.}
        expiry_interval:
          type: integer
          minimum: 0
          description: Session expiry interval in seconds.
          format: int64
        created_at: {$ref: '#/components/schemas/LocalTime'}
        node: {$ref: '#/components/schemas/NodeName'}
        subscriptions_count: {$ref: '#/components/schemas/Count'}
        max_subscriptions: {$ref: '#/components/schemas/Count'}
        inflight_len: {$ref: '#/components/schemas/Count'}
        max_inflight: {$ref: '#/components/schemas/Count'}
        mqueue_len: {$ref: '#/components/schemas/Count'}
        max_mqueue: {$ref: '#/components/schemas/Count'}
        mqueue_dropped: {$ref: '#/components/schemas/Count'}
        awaiting_rel_len: {$ref: '#/components/schemas/Count'}
        max_awaiting_rel: {$ref: '#/components/schemas/Count'}
        deliver_msg: {$ref: '#/components/schemas/Count'}
        enqueue_msg: {$ref: '#/components/schemas/Count'}
        mailbox_len: {$ref: '#/components/schemas/Count'}
        heap_size: {$ref: '#/components/schemas/Count'}
        reductions: {$ref: '#/components/schemas/Count'}
    SubscriptionRow:
      type: object
      required: [node, client_id, topic, qos]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        client_id: {$ref: '#/components/schemas/ClientID'}
        topic: {$ref: '#/components/schemas/TopicName'}
        qos: {$ref: '#/components/schemas/Qos'}
    RouteRow:
      type: object
      required: [topic, node]
      properties:
        topic: {$ref: '#/components/schemas/TopicName'}
        node: {$ref: '#/components/schemas/NodeName'}
    PluginRow:
      type: object
      required: [name, version, description, active]
      properties:
        name: {type: string, description: 'Name with the prefix `emqx_`.'}
        version: {type: string}
        description: {type: string, description: "The plugin's description, followed in parentheses by any unavailable dependencies, such as its database."}
        active: {type: boolean, description: Whether the plugin is running.}
    NodePlugins:
      type: object
      required: [node, plugins]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        plugins: {type: array, items: {$ref: '#/components/schemas/PluginRow'}}
    ShutdownReasons:
      type: object
      description: 'Connections closed, by reason.'
      additionalProperties: {$ref: '#/components/schemas/Count'}
    ShutdownCount:
      description: 'An empty list until a connection has been closed, and then an object of counts by reason.'
      oneOf: [{$ref: '#/components/schemas/EmptyList'}, {$ref: '#/components/schemas/ShutdownReasons'}]
    ListenerRow:
      type: object
      required: [protocol, listen_on, acceptors, max_conns, current_conns, shutdown_count]
      properties:
        protocol:
          type: string
          description: '`mqtt:tcp`, `mqtt:ssl`, `mqtt:ws`, `mqtt:wss`, `http:management` or `http:dashboard`.'
        listen_on:
          type: string
          description: >-
            The port alone, such as `8883`, if the listener is configured with only a port. Otherwise the address and port, such as `0.0.0.0:1883`.
        acceptors: {type: integer}
        max_conns: {type: integer, description: Maximum number of connections.}
        current_conns: {type: integer, minimum: 0, description: Current number of connections.}
        shutdown_count: {$ref: '#/components/schemas/ShutdownCount'}
    NodeListeners:
      type: object
      required: [node, listeners]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        listeners: {type: array, items: {$ref: '#/components/schemas/ListenerRow'}}
    MetricsSlash:
      type: object
      description: 'The 43 counters under their 3.0 and 3.1 names (`management.metric_names = slash`, the default).'
      required:
        - bytes/received
        - bytes/sent
        - packets/received
        - packets/sent
        - packets/connect
        - packets/connack
        - packets/publish/received
        - packets/publish/sent
        - packets/puback/received
        - packets/puback/sent
        - packets/puback/missed
        - packets/pubrec/received
        - packets/pubrec/sent
        - packets/pubrec/missed
        - packets/pubrel/received
        - packets/pubrel/sent
        - packets/pubrel/missed
        - packets/pubcomp/received
        - packets/pubcomp/sent
        - packets/pubcomp/missed
        - packets/subscribe
        - packets/suback
        - packets/unsubscribe
        - packets/unsuback
        - packets/pingreq
        - packets/pingresp
        - packets/disconnect/received
        - packets/disconnect/sent
        - packets/auth
        - messages/received
        - messages/sent
        - messages/qos0/received
        - messages/qos0/sent
        - messages/qos1/received
        - messages/qos1/sent
        - messages/qos2/received
        - messages/qos2/sent
        - messages/qos2/dropped
        - messages/qos2/expired
        - messages/retained
        - messages/dropped
        - messages/expired
        - messages/forward
      properties:
        bytes/received:
          type: integer
          format: int64
          minimum: 0
          description: Bytes received on MQTT connections.
        bytes/sent: {type: integer, format: int64, minimum: 0, description: Bytes sent on MQTT connections.}
        packets/received:
          type: integer
          format: int64
          minimum: 0
          description: 'Packets received, of every kind.'
        packets/sent:
          type: integer
          format: int64
          minimum: 0
          description: 'Packets sent, of every kind; `$SYS` deliveries are not counted.'
        packets/connect: {type: integer, format: int64, minimum: 0, description: CONNECT packets received.}
        packets/connack: {type: integer, format: int64, minimum: 0, description: CONNACK packets sent.}
        packets/publish/received:
          type: integer
          format: int64
          minimum: 0
          description: PUBLISH packets received.
        packets/publish/sent:
          type: integer
          format: int64
          minimum: 0
          description: 'PUBLISH packets sent, without `$SYS` topics.'
        packets/puback/received:
          type: integer
          format: int64
          minimum: 0
          description: PUBACK packets received.
        packets/puback/sent: {type: integer, format: int64, minimum: 0, description: PUBACK packets sent.}
        packets/puback/missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBACK packets received for an unknown packet ID.
        packets/pubrec/received:
          type: integer
          format: int64
          minimum: 0
          description: PUBREC packets received.
        packets/pubrec/sent: {type: integer, format: int64, minimum: 0, description: PUBREC packets sent.}
        packets/pubrec/missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBREC packets received for an unknown packet ID.
        packets/pubrel/received:
          type: integer
          format: int64
          minimum: 0
          description: PUBREL packets received.
        packets/pubrel/sent: {type: integer, format: int64, minimum: 0, description: PUBREL packets sent.}
        packets/pubrel/missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBREL packets received for an unknown packet ID.
        packets/pubcomp/received:
          type: integer
          format: int64
          minimum: 0
          description: PUBCOMP packets received.
        packets/pubcomp/sent: {type: integer, format: int64, minimum: 0, description: PUBCOMP packets sent.}
        packets/pubcomp/missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBCOMP packets received for an unknown packet ID.
        packets/subscribe: {type: integer, format: int64, minimum: 0, description: SUBSCRIBE packets received.}
        packets/suback: {type: integer, format: int64, minimum: 0, description: SUBACK packets sent.}
        packets/unsubscribe:
          type: integer
          format: int64
          minimum: 0
          description: UNSUBSCRIBE packets received.
        packets/unsuback: {type: integer, format: int64, minimum: 0, description: UNSUBACK packets sent.}
        packets/pingreq: {type: integer, format: int64, minimum: 0, description: PINGREQ packets received.}
        packets/pingresp: {type: integer, format: int64, minimum: 0, description: PINGRESP packets sent.}
        packets/disconnect/received:
          type: integer
          format: int64
          minimum: 0
          description: DISCONNECT packets received.
        packets/disconnect/sent:
          type: integer
          format: int64
          minimum: 0
          description: DISCONNECT packets sent.
        packets/auth: {type: integer, format: int64, minimum: 0, description: AUTH packets received.}
        messages/received:
          type: integer
          format: int64
          minimum: 0
          description: Messages received from clients.
        messages/sent: {type: integer, format: int64, minimum: 0, description: Messages delivered to clients.}
        messages/qos0/received:
          type: integer
          format: int64
          minimum: 0
          description: QoS 0 messages received.
        messages/qos0/sent: {type: integer, format: int64, minimum: 0, description: QoS 0 messages delivered.}
        messages/qos1/received:
          type: integer
          format: int64
          minimum: 0
          description: QoS 1 messages received.
        messages/qos1/sent: {type: integer, format: int64, minimum: 0, description: QoS 1 messages delivered.}
        messages/qos2/received:
          type: integer
          format: int64
          minimum: 0
          description: QoS 2 messages received.
        messages/qos2/sent: {type: integer, format: int64, minimum: 0, description: QoS 2 messages delivered.}
        messages/qos2/dropped:
          type: integer
          format: int64
          minimum: 0
          description: QoS 2 messages rejected because too many were awaiting PUBREL.
        messages/qos2/expired:
          type: integer
          format: int64
          minimum: 0
          description: QoS 2 messages whose PUBREL did not arrive in time.
        messages/retained:
          type: integer
          format: int64
          minimum: 0
          description: Current number of retained messages (a gauge).
        messages/dropped:
          type: integer
          format: int64
          minimum: 0
          description: Messages dropped because no subscription matched or a queue was full.
        messages/expired:
          type: integer
          format: int64
          minimum: 0
          description: Messages that expired before delivery.
        messages/forward:
          type: integer
          format: int64
          minimum: 0
          description: Messages forwarded to other nodes.
    MetricsDot:
      type: object
      description: The 52 counters under their 3.2 names (`management.metric_names = dot`).
      required:
        - auth.mqtt.anonymous
        - bytes.received
        - bytes.sent
        - messages.dropped
        - messages.expired
        - messages.forward
        - messages.qos0.received
        - messages.qos0.sent
        - messages.qos1.received
        - messages.qos1.sent
        - messages.qos2.dropped
        - messages.qos2.expired
        - messages.qos2.received
        - messages.qos2.sent
        - messages.received
        - messages.retained
        - messages.sent
        - packets.auth.received
        - packets.auth.sent
        - packets.connack.auth_error
        - packets.connack.error
        - packets.connack.sent
        - packets.connect.received
        - packets.disconnect.received
        - packets.disconnect.sent
        - packets.pingreq.received
        - packets.pingresp.sent
        - packets.puback.missed
        - packets.puback.received
        - packets.puback.sent
        - packets.pubcomp.missed
        - packets.pubcomp.received
        - packets.pubcomp.sent
        - packets.publish.auth_error
        - packets.publish.error
        - packets.publish.received
        - packets.publish.sent
        - packets.pubrec.missed
        - packets.pubrec.received
        - packets.pubrec.sent
        - packets.pubrel.missed
        - packets.pubrel.received
        - packets.pubrel.sent
        - packets.received
        - packets.sent
        - packets.suback.sent
        - packets.subscribe.auth_error
        - packets.subscribe.error
        - packets.subscribe.received
        - packets.unsuback.sent
        - packets.unsubscribe.error
        - packets.unsubscribe.received
      properties:
        auth.mqtt.anonymous:
          type: integer
          format: int64
          minimum: 0
          description: Clients admitted without credentials.
        bytes.received:
          type: integer
          format: int64
          minimum: 0
          description: Bytes received on MQTT connections.
        bytes.sent: {type: integer, format: int64, minimum: 0, description: Bytes sent on MQTT connections.}
        messages.dropped:
          type: integer
          format: int64
          minimum: 0
          description: Messages dropped because no subscription matched or a queue was full.
        messages.expired:
          type: integer
          format: int64
          minimum: 0
          description: Messages that expired before delivery.
        messages.forward:
          type: integer
          format: int64
          minimum: 0
          description: Messages forwarded to other nodes.
        messages.qos0.received:
          type: integer
          format: int64
          minimum: 0
          description: QoS 0 messages received.
        messages.qos0.sent: {type: integer, format: int64, minimum: 0, description: QoS 0 messages delivered.}
        messages.qos1.received:
          type: integer
          format: int64
          minimum: 0
          description: QoS 1 messages received.
        messages.qos1.sent: {type: integer, format: int64, minimum: 0, description: QoS 1 messages delivered.}
        messages.qos2.dropped:
          type: integer
          format: int64
          minimum: 0
          description: QoS 2 messages rejected because too many were awaiting PUBREL.
        messages.qos2.expired:
          type: integer
          format: int64
          minimum: 0
          description: QoS 2 messages whose PUBREL did not arrive in time.
        messages.qos2.received:
          type: integer
          format: int64
          minimum: 0
          description: QoS 2 messages received.
        messages.qos2.sent: {type: integer, format: int64, minimum: 0, description: QoS 2 messages delivered.}
        messages.received:
          type: integer
          format: int64
          minimum: 0
          description: Messages received from clients.
        messages.retained:
          type: integer
          format: int64
          minimum: 0
          description: Current number of retained messages (a gauge).
        messages.sent: {type: integer, format: int64, minimum: 0, description: Messages delivered to clients.}
        packets.auth.received: {type: integer, format: int64, minimum: 0, description: AUTH packets received.}
        packets.auth.sent: {type: integer, format: int64, minimum: 0, description: AUTH packets sent.}
        packets.connack.auth_error:
          type: integer
          format: int64
          minimum: 0
          description: CONNACK packets that rejected a client's credentials.
        packets.connack.error:
          type: integer
          format: int64
          minimum: 0
          description: CONNACK packets that rejected a client for any reason.
        packets.connack.sent: {type: integer, format: int64, minimum: 0, description: CONNACK packets sent.}
        packets.connect.received:
          type: integer
          format: int64
          minimum: 0
          description: CONNECT packets received.
        packets.disconnect.received:
          type: integer
          format: int64
          minimum: 0
          description: DISCONNECT packets received.
        packets.disconnect.sent:
          type: integer
          format: int64
          minimum: 0
          description: DISCONNECT packets sent.
        packets.pingreq.received:
          type: integer
          format: int64
          minimum: 0
          description: PINGREQ packets received.
        packets.pingresp.sent: {type: integer, format: int64, minimum: 0, description: PINGRESP packets sent.}
        packets.puback.missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBACK packets received for an unknown packet ID.
        packets.puback.received:
          type: integer
          format: int64
          minimum: 0
          description: PUBACK packets received.
        packets.puback.sent: {type: integer, format: int64, minimum: 0, description: PUBACK packets sent.}
        packets.pubcomp.missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBCOMP packets received for an unknown packet ID.
        packets.pubcomp.received:
          type: integer
          format: int64
          minimum: 0
          description: PUBCOMP packets received.
        packets.pubcomp.sent: {type: integer, format: int64, minimum: 0, description: PUBCOMP packets sent.}
        packets.publish.auth_error:
          type: integer
          format: int64
          minimum: 0
          description: PUBLISH packets denied by access rules.
        packets.publish.error:
          type: integer
          format: int64
          minimum: 0
          description: PUBLISH packets that caused an error.
        packets.publish.received:
          type: integer
          format: int64
          minimum: 0
          description: PUBLISH packets received.
        packets.publish.sent:
          type: integer
          format: int64
          minimum: 0
          description: 'PUBLISH packets sent, without `$SYS` topics.'
        packets.pubrec.missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBREC packets received for an unknown packet ID.
        packets.pubrec.received:
          type: integer
          format: int64
          minimum: 0
          description: PUBREC packets received.
        packets.pubrec.sent: {type: integer, format: int64, minimum: 0, description: PUBREC packets sent.}
        packets.pubrel.missed:
          type: integer
          format: int64
          minimum: 0
          description: PUBREL packets received for an unknown packet ID.
        packets.pubrel.received:
          type: integer
          format: int64
          minimum: 0
          description: PUBREL packets received.
        packets.pubrel.sent: {type: integer, format: int64, minimum: 0, description: PUBREL packets sent.}
        packets.received:
          type: integer
          format: int64
          minimum: 0
          description: 'Packets received, of every kind.'
        packets.sent:
          type: integer
          format: int64
          minimum: 0
          description: 'Packets sent, of every kind; `$SYS` deliveries are not counted.'
        packets.suback.sent: {type: integer, format: int64, minimum: 0, description: SUBACK packets sent.}
        packets.subscribe.auth_error:
          type: integer
          format: int64
          minimum: 0
          description: SUBSCRIBE packets denied by access rules.
        packets.subscribe.error:
          type: integer
          format: int64
          minimum: 0
          description: SUBSCRIBE packets that caused an error.
        packets.subscribe.received:
          type: integer
          format: int64
          minimum: 0
          description: SUBSCRIBE packets received.
        packets.unsuback.sent: {type: integer, format: int64, minimum: 0, description: UNSUBACK packets sent.}
        packets.unsubscribe.error:
          type: integer
          format: int64
          minimum: 0
          description: UNSUBSCRIBE packets that caused an error.
        packets.unsubscribe.received:
          type: integer
          format: int64
          minimum: 0
          description: UNSUBSCRIBE packets received.
    Metrics:
      description: 'Counters of a node, by name.'
      x-go-type: 'map[string]int64'
      allOf:
        - {anyOf: [{$ref: '#/components/schemas/MetricsSlash'}, {$ref: '#/components/schemas/MetricsDot'}]}
    NodeMetrics:
      type: object
      required: [node, metrics]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        metrics: {$ref: '#/components/schemas/Metrics'}
    StatsSlash:
      type: object
      description: 'The 18 gauges under their 3.0 and 3.1 names (`management.metric_names = slash`, the default).'
      required:
        - connections/count
        - connections/max
        - sessions/count
        - sessions/max
        - sessions/persistent/count
        - sessions/persistent/max
        - topics/count
        - topics/max
        - subscribers/count
        - subscribers/max
        - subscriptions/count
        - subscriptions/max
        - subscriptions/shared/count
        - subscriptions/shared/max
        - routes/count
        - routes/max
        - retained/count
        - retained/max
      properties:
        connections/count: {type: integer, format: int64, minimum: 0, description: 'Connected clients, current count.'}
        connections/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Connected clients, high-water mark.'
        sessions/count: {type: integer, format: int64, minimum: 0, description: 'Sessions, current count.'}
        sessions/max: {type: integer, format: int64, minimum: 0, description: 'Sessions, high-water mark.'}
        sessions/persistent/count:
          type: integer
          format: int64
          minimum: 0
          description: 'Persistent sessions, current count.'
        sessions/persistent/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Persistent sessions, high-water mark.'
        topics/count: {type: integer, format: int64, minimum: 0, description: 'Distinct topic filters, current count.'}
        topics/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Distinct topic filters, high-water mark.'
        subscribers/count: {type: integer, format: int64, minimum: 0, description: 'Subscriber entries, current count.'}
        subscribers/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Subscriber entries, high-water mark.'
        subscriptions/count:
          type: integer
          format: int64
          minimum: 0
          description: 'Subscriptions (pairs of client and filter), current count.'
        subscriptions/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Subscriptions (pairs of client and filter), high-water mark.'
        subscriptions/shared/count:
          type: integer
          format: int64
          minimum: 0
          description: 'Shared subscriptions, current count.'
        subscriptions/shared/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Shared subscriptions, high-water mark.'
        routes/count: {type: integer, format: int64, minimum: 0, description: 'Routes, current count.'}
        routes/max: {type: integer, format: int64, minimum: 0, description: 'Routes, high-water mark.'}
        retained/count: {type: integer, format: int64, minimum: 0, description: 'Retained messages, current count.'}
        retained/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Retained messages, high-water mark.'
    StatsDot:
      type: object
      description: The 20 gauges under their 3.2 names (`management.metric_names = dot`).
      required:
        - connections.count
        - connections.max
        - sessions.count
        - sessions.max
        - sessions.persistent.count
        - sessions.persistent.max
        - topics.count
        - topics.max
        - subscribers.count
        - subscribers.max
        - subscriptions.count
        - subscriptions.max
        - subscriptions.shared.count
        - subscriptions.shared.max
        - routes.count
        - routes.max
        - retained.count
        - retained.max
        - suboptions.count
        - suboptions.max
      properties:
        connections.count: {type: integer, format: int64, minimum: 0, description: 'Connected clients, current count.'}
        connections.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Connected clients, high-water mark.'
        sessions.count: {type: integer, format: int64, minimum: 0, description: 'Sessions, current count.'}
        sessions.max: {type: integer, format: int64, minimum: 0, description: 'Sessions, high-water mark.'}
        sessions.persistent.count:
          type: integer
          format: int64
          minimum: 0
          description: 'Persistent sessions, current count.'
        sessions.persistent.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Persistent sessions, high-water mark.'
        topics.count: {type: integer, format: int64, minimum: 0, description: 'Distinct topic filters, current count.'}
        topics.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Distinct topic filters, high-water mark.'
        subscribers.count: {type: integer, format: int64, minimum: 0, description: 'Subscriber entries, current count.'}
        subscribers.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Subscriber entries, high-water mark.'
        subscriptions.count:
          type: integer
          format: int64
          minimum: 0
          description: 'Subscriptions (pairs of client and filter), current count.'
        subscriptions.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Subscriptions (pairs of client and filter), high-water mark.'
        subscriptions.shared.count:
          type: integer
          format: int64
          minimum: 0
          description: 'Shared subscriptions, current count.'
        subscriptions.shared.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Shared subscriptions, high-water mark.'
        routes.count: {type: integer, format: int64, minimum: 0, description: 'Routes, current count.'}
        routes.max: {type: integer, format: int64, minimum: 0, description: 'Routes, high-water mark.'}
        retained.count: {type: integer, format: int64, minimum: 0, description: 'Retained messages, current count.'}
        retained.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Retained messages, high-water mark.'
        suboptions.count: {type: integer, format: int64, minimum: 0, description: 'Subscription options, current count.'}
        suboptions.max:
          type: integer
          format: int64
          minimum: 0
          description: 'Subscription options, high-water mark.'
    Stats:
      description: 'Gauges of a node, by name.'
      x-go-type: 'map[string]int64'
      allOf:
        - {anyOf: [{$ref: '#/components/schemas/StatsSlash'}, {$ref: '#/components/schemas/StatsDot'}]}
    StatsOfNode:
      type: object
      description: 'The gauges of a node, in the same object as its name.'
      required: [node]
      properties: {node: {$ref: '#/components/schemas/NodeName'}}
      additionalProperties: {$ref: '#/components/schemas/Count'}
    NodeStats:
      description: 'The gauges of a node, in the same object as its name.'
      x-go-type: StatsOfNode
      allOf:
        - {$ref: '#/components/schemas/StatsOfNode'}
        - {anyOf: [{$ref: '#/components/schemas/StatsSlash'}, {$ref: '#/components/schemas/StatsDot'}]}
    ConfigEntry:
      type: object
      description: A setting that can be changed at run time.
      required: [key, value, datatpye, app]
      properties:
        key: {type: string}
        value: {type: string, description: 'The normalized value, with sizes in bytes and durations in milliseconds.'}
        datatpye: {type: string, description: 'Type of the value. The field name is misspelled, as in EMQ.'}
        app: {type: string, description: 'Application that the key belongs to, such as `emqx`.'}
    NodeConfigs:
      type: object
      required: [node, config]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        config: {type: array, items: {$ref: '#/components/schemas/ConfigEntry'}}
    PluginConfigEntry:
      type: object
      required: [key, value, desc, required]
      properties:
        key: {type: string}
        value: {type: string, description: The value as it was written.}
        desc: {type: string}
        required: {type: boolean, description: Whether the key is set in the configuration.}
    RuleEngineAnswer:
      type: object
      required: [code]
      properties:
        code: {type: integer, description: '0, or 400, 404 or 500 with a `message`.'}
        message: {type: string}
        data: {description: 'The result, if the operation has one.'}
    RuleRowsEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {type: array, items: {$ref: '#/components/schemas/RuleRow'}}}
    RuleRowEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {$ref: '#/components/schemas/RuleRow'}}
    RuleActionTypesEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {type: array, items: {$ref: '#/components/schemas/RuleActionType'}}}
    RuleActionTypeEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {$ref: '#/components/schemas/RuleActionType'}}
    ResourceRowsEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {type: array, items: {$ref: '#/components/schemas/ResourceRow'}}}
    ResourceRowEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {$ref: '#/components/schemas/ResourceRow'}}
    ResourceStatusEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {$ref: '#/components/schemas/ResourceStatus'}}
    ResourceTypesEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {type: array, items: {$ref: '#/components/schemas/ResourceType'}}}
    ResourceTypeEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {$ref: '#/components/schemas/ResourceType'}}
    RuleEventsEnvelope:
      type: object
      x-go-type: RuleEngineAnswer
      required: [code]
      properties: {code: {type: integer}, message: {type: string}, data: {type: array, items: {$ref: '#/components/schemas/RuleEvent'}}}
    Translations:
      type: object
      required: [en, zh]
      properties: {en: {type: string}, zh: {type: string}}
    NewRule:
      type: object
      properties:
        rawsql: {type: string}
        actions:
          type: array
          items: {$ref: '#/components/schemas/NewRuleAction'}
        description: {type: string}
        test: {description: '`true`, also as a string or in the query, only tests the statement.'}
        ctx: {description: The input fields for a test., x-go-type: json.RawMessage}
      example:
        rawsql: SELECT * FROM "message.publish" WHERE topic =~ 't/#'
        actions: [{name: inspect, params: {}}]
    NewRuleAction:
      type: object
      properties:
        name: {type: string}
        params: {description: 'An object, in which `$resource` is the ID of a resource.'}
    RuleRow:
      type: object
      required: [id, for, rawsql, enabled, description, actions, metrics]
      properties:
        id: {type: string}
        for: {type: array, items: {type: string}}
        rawsql: {type: string}
        enabled: {type: boolean}
        description: {type: string}
        actions: {type: array, items: {$ref: '#/components/schemas/RuleActionRow'}}
        metrics: {type: array, items: {$ref: '#/components/schemas/RuleMetrics'}}
    RuleMetrics:
      type: object
      required: [node, matched, speed, speed_max, speed_last5m]
      properties:
        node: {type: string}
        matched: {type: integer, format: int64, description: Inputs that yielded rows.}
        speed: {type: number, format: double, description: Such inputs per second.}
        speed_max: {type: number, format: double}
        speed_last5m: {type: number, format: double}
    RuleActionRow:
      type: object
      required: [id, name, params, metrics]
      properties:
        id: {type: string}
        name: {type: string}
        params: {type: object}
        metrics: {type: array, items: {$ref: '#/components/schemas/RuleActionMetrics'}}
    RuleActionMetrics:
      type: object
      required: [node, success, failed]
      properties: {node: {type: string}, success: {type: integer, format: int64}, failed: {type: integer, format: int64}}
    RuleParameter:
      type: object
      required: [order, type, required, title, description]
      properties:
        order: {type: integer}
        type: {type: string}
        required: {type: boolean}
        default: {description: A value of the parameter's type.}
        enum: {type: array, items: {}}
        title: {$ref: '#/components/schemas/Translations'}
        description: {$ref: '#/components/schemas/Translations'}
    RuleActionType:
      type: object
      required: [name, app, for, types, params, title, description]
      properties:
        name: {type: string}
        app: {type: string}
        for: {type: string}
        types: {type: array, items: {type: string}, description: The types of resources that the action can use.}
        params: {type: object, additionalProperties: {$ref: '#/components/schemas/RuleParameter'}}
        title: {$ref: '#/components/schemas/Translations'}
        description: {$ref: '#/components/schemas/Translations'}
    NewResource:
      type: object
      properties:
        type: {type: string}
        config: {description: 'An object with `url`, and optionally `method` and `headers`.'}
        description: {type: string}
        test: {description: '`true`, also as a string or in the query, only tests the connection.'}
      example: {type: web_hook, config: {url: 'http://127.0.0.1:9910/events', method: POST}}
    ResourceRow:
      type: object
      required: [id, type, config, description]
      properties:
        id: {type: string}
        type: {type: string}
        config: {type: object}
        description: {type: string}
        status: {type: array, items: {$ref: '#/components/schemas/ResourceStatus'}}
    ResourceStatus:
      type: object
      required: [is_alive]
      properties: {node: {type: string}, is_alive: {type: boolean}}
    ResourceType:
      type: object
      required: [name, provider, params, title, description]
      properties:
        name: {type: string}
        provider: {type: string}
        params: {type: object, additionalProperties: {$ref: '#/components/schemas/RuleParameter'}}
        title: {$ref: '#/components/schemas/Translations'}
        description: {$ref: '#/components/schemas/Translations'}
    RuleEvent:
      type: object
      required: [event, title, description, columns, test_columns, sql_example]
      properties:
        event: {type: string}
        title: {$ref: '#/components/schemas/Translations'}
        description: {$ref: '#/components/schemas/Translations'}
        columns: {type: array, items: {type: string}}
        test_columns: {type: object}
        sql_example: {type: string}
    AlarmRow:
      type: object
      required: [id, severity, title, summary, timestamp]
      properties:
        id: {type: string}
        severity: {type: string, enum: [notice, warning, error, critical]}
        title: {type: string}
        summary: {type: string}
        timestamp: {$ref: '#/components/schemas/LocalTime'}
    NodeAlarms:
      type: object
      required: [node, alarms]
      properties:
        node: {$ref: '#/components/schemas/NodeName'}
        alarms: {type: array, items: {$ref: '#/components/schemas/AlarmRow'}}
    BanKind:
      type: string
      description: The type of identifier that a ban applies to.
      enum: [client_id, username, ip_address]
      x-enum-varnames: [BanClientID, BanUsername, BanIPAddress]
    BannedRow:
      type: object
      description: A ban. Text fields that were not set are `undefined`.
      required: [who, as, reason, by, desc, until]
      properties:
        who: {type: string}
        as: {$ref: '#/components/schemas/BanKind'}
        reason: {type: string}
        by: {type: string}
        desc: {type: string}
        until: {$ref: '#/components/schemas/Deadline'}
    Ban:
      type: object
      description: A ban to create. The response contains exactly the fields of the request.
      required: [who, as]
      properties:
        who: {type: string, description: 'Client ID, username or address.'}
        as: {$ref: '#/components/schemas/BanKind'}
        reason: {type: string}
        by: {type: string}
        desc: {type: string}
        until:
          type: integer
          format: int64
          nullable: true
          description: >-
            Expiry time in Unix seconds. If it is absent or null, the ban is permanent. A time in the past bans nobody.
      additionalProperties: true
    BanEcho:
      description: Exactly the fields of the request.
      x-go-type: 'map[string]interface{}'
      allOf: [{$ref: '#/components/schemas/Ban'}]
    BanKindBody: {type: object, properties: {as: {$ref: '#/components/schemas/BanKind'}}}
    AppRow:
      type: object
      required: [app_id, name, desc, status, expired]
      properties:
        app_id: {type: string}
        name: {type: string}
        desc: {type: string}
        status: {type: boolean, description: Whether the API key is enabled.}
        expired: {$ref: '#/components/schemas/Deadline'}
    AppDetail:
      type: object
      required: [app_id, secret, name, desc, status, expired]
      properties:
        app_id: {type: string}
        secret: {type: string}
        name: {type: string}
        desc: {type: string}
        status: {type: boolean, description: Whether the API key is enabled.}
        expired: {$ref: '#/components/schemas/Deadline'}
    AppOrNothing: {oneOf: [{$ref: '#/components/schemas/AppDetail'}, {$ref: '#/components/schemas/EmptyList'}]}
    NewApp:
      type: object
      required: [app_id]
      properties:
        app_id: {type: string}
        name: {type: string}
        desc: {type: string}
        status: {type: boolean, description: Whether the API key is enabled.}
        expired:
          type: integer
          format: int64
          nullable: true
          description: 'Expiry time in Unix seconds. If it is absent or null, the key never expires.'
        secret: {type: string, description: The secret to use (EMQ X 3.1 and later). It is generated if absent.}
        role: {$ref: '#/components/schemas/Role'}
    AppChange:
      type: object
      properties:
        role: {$ref: '#/components/schemas/Role'}
        name: {type: string}
        desc: {type: string}
        status: {type: boolean, description: Whether the API key is enabled.}
        expired:
          oneOf: [{type: integer, format: int64, nullable: true}, {$ref: '#/components/schemas/Undefined'}]
          x-null-alias: undefined
          x-go-type: nullable.Nullable[int64]
          x-go-type-skip-optional-pointer: true
          description: 'Expiry time in Unix seconds. If it is absent, null or `undefined`, the key never expires.'
    AppSecret: {type: object, required: [secret], properties: {secret: {type: string}}}
    UserRow:
      type: object
      required: [username, tags]
      properties:
        username: {type: string}
        tags: {type: string, description: 'Free text, such as `administrator`.'}
    Role:
      type: string
      description: >-
        What an admin user or API key may do. This is a Lacewing extension. Without it, a new user or key is an admin, and an existing one keeps its role.
      enum: [viewer, publisher, provisioner, operator, admin]
      x-enum-varnames: [RoleViewer, RolePublisher, RoleProvisioner, RoleOperator, RoleAdmin]
    NewUser:
      type: object
      required: [username, password]
      properties:
        username: {type: string}
        password: {type: string, format: password}
        tags: {type: string}
        role: {$ref: '#/components/schemas/Role'}
    UserTags: {type: object, required: [tags], properties: {tags: {type: string}, role: {$ref: '#/components/schemas/Role'}}}
    Credentials:
      type: object
      required: [username, password]
      properties: {username: {type: string}, password: {type: string, format: password}}
    ChangePassword:
      type: object
      description: Exactly one complete pair of fields is required.
      properties:
        new_pwd: {type: string, format: password, description: The new password. Use it with `old_pwd`.}
        old_pwd: {type: string, format: password, description: The current password. Use it with `new_pwd`.}
        password: {type: string, format: password, description: The new password. Use it with `oldpassword`.}
        oldpassword: {type: string, format: password, description: The current password. Use it with `password`.}
    ConfigChange:
      type: object
      required: [key, value]
      properties:
        key: {type: string}
        value: {type: string, description: 'The value as a string, even for numbers and booleans.'}
    PluginConfigValues:
      type: object
      description: "The plugin's keys, with their values as strings."
      additionalProperties: {type: string}
    PublishBody:
      type: object
      properties:
        topic: {$ref: '#/components/schemas/TopicName'}
        topics: {type: string, description: Comma-separated topic names.}
        payload: {type: string, default: '', description: 'The message payload, used verbatim.'}
        qos: {type: integer, minimum: 0, maximum: 2, default: 0}
        retain: {type: boolean, default: false}
        client_id: {type: string, default: http, description: A label for the sender.}
    SubscribeBody:
      type: object
      required: [client_id]
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        topic: {$ref: '#/components/schemas/TopicName'}
        topics: {type: string, description: Comma-separated topic filters.}
        qos: {type: integer, minimum: 0, maximum: 2, default: 0}
    UnsubscribeBody:
      type: object
      required: [client_id, topic]
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        topic: {$ref: '#/components/schemas/TopicName'}
    ClientidCredentials:
      type: object
      required: [clientid, password]
      properties:
        clientid: {type: string, minLength: 1}
        password: {type: string, minLength: 1, format: password}
    ClientidHash:
      type: object
      required: [clientid, password]
      properties: {clientid: {type: string}, password: {type: string, description: Stored hash.}}
    UsernameCredentials:
      type: object
      required: [username, password]
      properties:
        username: {type: string, minLength: 1}
        password: {type: string, minLength: 1, format: password}
    UsernameHash:
      type: object
      required: [username, password]
      properties: {username: {type: string}, password: {type: string, description: Stored hash.}}
    PasswordChange:
      type: object
      required: [password]
      properties: {password: {type: string, minLength: 1, format: password}}
    ListAllApiSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/ApiRow'}}
    ListAllApiAnswer:
      x-go-type: ListAllApiSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListAllApiSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListBrokersSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/BrokerRow'}}
    ListBrokersAnswer:
      x-go-type: ListBrokersSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListBrokersSuccess'}, {$ref: '#/components/schemas/Failure'}]
    GetBrokerSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/Broker'}
    GetBrokerAnswer:
      x-go-type: GetBrokerSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/GetBrokerSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodesSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/NodeRow'}}
    ListNodesAnswer:
      x-go-type: ListNodesSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodesSuccess'}, {$ref: '#/components/schemas/Failure'}]
    GetNodeSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/NodeFigures'}
    GetNodeAnswer:
      x-go-type: GetNodeSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/GetNodeSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListConnectionsSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/ConnectionRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListConnectionsAnswer:
      x-go-type: ListConnectionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListConnectionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodeConnectionsSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/ConnectionRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListNodeConnectionsAnswer:
      x-go-type: ListNodeConnectionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodeConnectionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupConnectionsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/ConnectionRow'}}
    LookupConnectionsAnswer:
      x-go-type: LookupConnectionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupConnectionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupNodeConnectionsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/ConnectionRow'}}
    LookupNodeConnectionsAnswer:
      x-go-type: LookupNodeConnectionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupNodeConnectionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListSessionsSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SessionRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListSessionsAnswer:
      x-go-type: ListSessionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListSessionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupSessionSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SessionRow'}}
    LookupSessionAnswer:
      x-go-type: LookupSessionSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupSessionSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodeSessionsSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SessionRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListNodeSessionsAnswer:
      x-go-type: ListNodeSessionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodeSessionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupNodeSessionSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SessionRow'}}
    LookupNodeSessionAnswer:
      x-go-type: LookupNodeSessionSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupNodeSessionSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListSubscriptionsSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SubscriptionRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListSubscriptionsAnswer:
      x-go-type: ListSubscriptionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListSubscriptionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupClientSubscriptionsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SubscriptionRow'}}
    LookupClientSubscriptionsAnswer:
      x-go-type: LookupClientSubscriptionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupClientSubscriptionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodeSubscriptionsSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SubscriptionRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListNodeSubscriptionsAnswer:
      x-go-type: ListNodeSubscriptionsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodeSubscriptionsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupClientSubscriptionsWithNodeSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/SubscriptionRow'}}
    LookupClientSubscriptionsWithNodeAnswer:
      x-go-type: LookupClientSubscriptionsWithNodeSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupClientSubscriptionsWithNodeSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListRoutesSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/RouteRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListRoutesAnswer:
      x-go-type: ListRoutesSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListRoutesSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupRoutesSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/RouteRow'}}
    LookupRoutesAnswer:
      x-go-type: LookupRoutesSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupRoutesSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListAllPluginsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/NodePlugins'}}
    ListAllPluginsAnswer:
      x-go-type: ListAllPluginsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListAllPluginsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodePluginsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/PluginRow'}}
    ListNodePluginsAnswer:
      x-go-type: ListNodePluginsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodePluginsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListListenersSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/NodeListeners'}}
    ListListenersAnswer:
      x-go-type: ListListenersSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListListenersSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodeListenersSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/ListenerRow'}}
    ListNodeListenersAnswer:
      x-go-type: ListNodeListenersSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodeListenersSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListAllMetricsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/NodeMetrics'}}
    ListAllMetricsAnswer:
      x-go-type: ListAllMetricsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListAllMetricsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodeMetricsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/Metrics'}
    ListNodeMetricsAnswer:
      x-go-type: ListNodeMetricsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodeMetricsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListStatsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/NodeStats'}}
    ListStatsAnswer:
      x-go-type: ListStatsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListStatsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupNodeStatsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/Stats'}
    LookupNodeStatsAnswer:
      x-go-type: LookupNodeStatsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupNodeStatsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    GetAllConfigsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/NodeConfigs'}}
    GetAllConfigsAnswer:
      x-go-type: GetAllConfigsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/GetAllConfigsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    GetNodeConfigsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/ConfigEntry'}}
    GetNodeConfigsAnswer:
      x-go-type: GetNodeConfigsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/GetNodeConfigsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    GetPluginConfigsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/PluginConfigEntry'}}
    GetPluginConfigsAnswer:
      x-go-type: GetPluginConfigsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/GetPluginConfigsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListAllAlarmsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/NodeAlarms'}}
    ListAllAlarmsAnswer:
      x-go-type: ListAllAlarmsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListAllAlarmsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListNodeAlarmsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/AlarmRow'}}
    ListNodeAlarmsAnswer:
      x-go-type: ListNodeAlarmsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListNodeAlarmsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListBannedSuccess:
      type: object
      required: [code, data, meta]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/BannedRow'}}
        meta: {$ref: '#/components/schemas/PageMeta'}
    ListBannedAnswer:
      x-go-type: ListBannedSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListBannedSuccess'}, {$ref: '#/components/schemas/Failure'}]
    CreateBannedSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/BanEcho'}
    CreateBannedAnswer:
      x-go-type: CreateBannedSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/CreateBannedSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListAppsSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/AppRow'}}
    ListAppsAnswer:
      x-go-type: ListAppsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListAppsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    AddAppSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/AppSecret'}
    AddAppAnswer:
      x-go-type: AddAppSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/AddAppSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupAppSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/AppOrNothing'}
    LookupAppAnswer:
      x-go-type: LookupAppSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupAppSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListUsersSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {$ref: '#/components/schemas/UserRow'}}
    ListUsersAnswer:
      x-go-type: ListUsersSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListUsersSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListClientidSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {type: string}}
    ListClientidAnswer:
      x-go-type: ListClientidSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListClientidSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupClientidSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/ClientidHash'}
    LookupClientidAnswer:
      x-go-type: LookupClientidSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupClientidSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListUsernameSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {type: array, items: {type: string}}
    ListUsernameAnswer:
      x-go-type: ListUsernameSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListUsernameSuccess'}, {$ref: '#/components/schemas/Failure'}]
    LookupUsernameSuccess:
      type: object
      required: [code, data]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        data: {$ref: '#/components/schemas/UsernameHash'}
    LookupUsernameAnswer:
      x-go-type: LookupUsernameSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/LookupUsernameSuccess'}, {$ref: '#/components/schemas/Failure'}]
    SuccessCode:
      type: integer
      description: 0 means success.
      enum: [0]
      x-enum-varnames: [Success]
    FailureCode:
      type: integer
      description: 'Error code: 101 call to a remote node failed or no leader, 102 rejected for the reason in the message, 107 missing parameter, 108 invalid parameter, 112 client offline, 115 invalid topic.'
      enum: [101, 102, 103, 104, 105, 106, 107, 108, 109, 110, 111, 112, 113, 114, 115]
      x-enum-varnames: [RemoteCallFailed, UnknownError, WrongCredentials, EmptyCredentials, NoSuchUser, AdminNotDeletable, ParameterMissing, ParameterType, NotJSON, PluginLoaded, PluginUnloaded, ClientOffline, UserExists, OldPasswordWrong, BadTopic]
    Failure:
      type: object
      description: A rejected request.
      required: [code, message]
      properties:
        code: {$ref: '#/components/schemas/FailureCode'}
        message:
          type: string
          description: The reason, such as `already_started`.
    DoneSuccess:
      type: object
      required: [code]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
    DoneAnswer:
      x-go-type: DoneSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/DoneSuccess'}, {$ref: '#/components/schemas/Failure'}]
  examples:
    v3.list_all_api:
      summary: "API's Info / List all API describe"
      value:
        code: 0
        data:
          - {name: list_brokers, method: GET, path: /brokers/, descr: A list of brokers in the cluster}
          - name: list_connections
            method: GET
            path: /connections/
            descr: A list of connections in the cluster
          - name: list_node_connections
            method: GET
            path: 'nodes/:node/connections/'
            descr: A list of connections on a node
          - {name: list_listeners, method: GET, path: /listeners/, descr: A list of listeners in the cluster}
          - name: list_node_listeners
            method: GET
            path: '/nodes/:node/listeners'
            descr: A list of listeners on the node
          - name: list_node_metrics
            method: GET
            path: '/nodes/:node/metrics/'
            descr: A list of metrics of a node
          - name: list_all_metrics
            method: GET
            path: /metrics/
            descr: A list of metrics of all nodes in the cluster
          - {name: list_nodes, method: GET, path: /nodes/, descr: A list of nodes in the cluster}
          - {name: list_sessions, method: GET, path: /sessions/, descr: A list of sessions in the cluster}
          - name: list_node_sessions
            method: GET
            path: 'nodes/:node/sessions/'
            descr: A list of sessions on a node
          - name: lookup_node_stats
            method: GET
            path: '/nodes/:node/stats/'
            descr: A list of stats of a node
          - {name: list_stats, method: GET, path: /stats/, descr: A list of stats of all nodes in the cluster}
          - name: list_subscriptions
            method: GET
            path: /subscriptions/
            descr: A list of subscriptions in the cluster
          - name: lookup_client_subscriptions
            method: GET
            path: '/subscriptions/:clientid'
            descr: A list of subscriptions of a client
          - name: lookup_client_subscriptions_with_node
            method: GET
            path: '/nodes/:node/subscriptions/:clientid'
            descr: A list of subscriptions of a client on the node
          - name: list_node_subscriptions
            method: GET
            path: '/nodes/:node/subscriptions/'
            descr: A list of subscriptions on a node
          - {name: add_app, method: POST, path: /apps/, descr: Add Application}
          - {name: auth_user, method: POST, path: /auth, descr: Authenticate an user}
          - {name: change_pwd, method: PUT, path: '/change_pwd/:username', descr: Change password for an user}
          - name: clean_acl_cache
            method: DELETE
            path: '/connections/:clientid/acl/:topic'
            descr: Clean ACL cache of a connection
          - {name: create_user, method: POST, path: /users/, descr: Create an user}
          - {name: create_banned, method: POST, path: /banned/, descr: Create banned}
          - {name: del_app, method: DELETE, path: '/apps/:appid', descr: Delete Application}
          - {name: delete_user, method: DELETE, path: '/users/:name', descr: Delete an user}
          - {name: delete_banned, method: DELETE, path: '/banned/:who', descr: Delete banned}
          - {name: get_all_configs, method: GET, path: /configs/, descr: Get all configs}
          - name: get_all_configs
            method: GET
            path: '/nodes/:node/configs/'
            descr: Get all configs of a node
          - {name: get_broker, method: GET, path: '/brokers/:node', descr: Get broker info of a node}
          - name: get_plugin_configs
            method: GET
            path: '/nodes/:node/plugin_configs/:plugin'
            descr: Get configurations of a plugin on the node
          - name: kickout_connection
            method: DELETE
            path: '/connections/:clientid'
            descr: Kick out a connection
          - {name: list_apps, method: GET, path: /apps/, descr: List Applications}
          - {name: list_node_alarms, method: GET, path: '/alarms/:node', descr: List alarms of a node}
          - {name: list_all_alarms, method: GET, path: /alarms/, descr: List all alarms}
          - {name: list_all_plugins, method: GET, path: /plugins/, descr: List all plugins in the cluster}
          - name: list_node_plugins
            method: GET
            path: '/nodes/:node/plugins/'
            descr: List all plugins on a node
          - {name: list_banned, method: GET, path: /banned/, descr: List banned}
          - {name: list_routes, method: GET, path: /routes/, descr: List routes}
          - {name: list_users, method: GET, path: /users/, descr: List users}
          - {name: load_plugin, method: PUT, path: '/nodes/:node/plugins/:plugin/load', descr: Load a plugin}
          - {name: lookup_app, method: GET, path: '/apps/:appid', descr: Lookup Application}
          - name: lookup_connections
            method: GET
            path: '/connections/:clientid'
            descr: Lookup a connection in the cluster
          - name: lookup_node_connections
            method: GET
            path: 'nodes/:node/connections/:clientid'
            descr: Lookup a connection on node
          - {name: get_node, method: GET, path: '/nodes/:node', descr: Lookup a node in the cluster}
          - name: lookup_session
            method: GET
            path: '/sessions/:clientid'
            descr: Lookup a session in the cluster
          - name: lookup_node_session
            method: GET
            path: 'nodes/:node/sessions/:clientid'
            descr: Lookup a session on the node
          - {name: lookup_routes, method: GET, path: '/routes/:topic', descr: Lookup routes to a topic}
          - {name: mqtt_publish, method: POST, path: /mqtt/publish, descr: Publish a MQTT message}
          - {name: mqtt_subscribe, method: POST, path: /mqtt/subscribe, descr: Subscribe a topic}
          - name: unload_plugin
            method: PUT
            path: '/nodes/:node/plugins/:plugin/unload'
            descr: Unload a plugin
          - {name: mqtt_unsubscribe, method: POST, path: /mqtt/unsubscribe, descr: Unsubscribe a topic}
          - {name: update_app, method: PUT, path: '/apps/:appid', descr: Update Application}
          - {name: update_user, method: PUT, path: '/users/:name', descr: Update an user}
          - name: update_config
            method: PUT
            path: '/configs/:app'
            descr: Update config of an application in the cluster
          - name: update_node_config
            method: PUT
            path: '/nodes/:node/configs/:app'
            descr: Update config of an application on a node
          - name: update_plugin_configs
            method: PUT
            path: '/nodes/:node/plugin_configs/:plugin'
            descr: Update configurations of a plugin on the node
    v3.list_brokers:
      summary: Cluster and Node / List all Cluster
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
      summary: "Cluster and Node / Retrieve a Node's Info"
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
      summary: "Cluster and Node / List all Nodes'statistics in the Cluster"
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
      summary: "Cluster and Node / Retrieve a node's statistics"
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
      summary: Connections / List all Connections in the Cluster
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
      summary: Connections / List all Connections on a Node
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
      summary: Connections / Retrieve a Connection in the Cluster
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
      summary: Connections / Retrieve a Connection on a Node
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
    v3.kickout_connections: {summary: Connections / Kickout a Specified Connection of Cluster, value: {code: 0}}
    v3.list_sessions:
      summary: Sessions / List all Sessions in the Cluster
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
      summary: Sessions / Retrieve a Session in the Cluster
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
      summary: Sessions / List all Sessions on a Node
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
      summary: Sessions / Retrieve a Session on a Node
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
      summary: Subscriptions / List all Subscriptions in the Cluster
      value:
        code: 0
        data:
          - {client_id: 'emqx-api-test:v1', node: emqx@127.0.0.1, qos: 0, topic: /test}
          - {client_id: mqttjs_406e3f9a, node: emqx@127.0.0.1, qos: 0, topic: /test}
        meta: {count: 2, limit: 10000, page: 1}
    v3.lookup_client_subscriptions:
      summary: Subscriptions / List Subscriptions of a Connection in the Cluster
      value:
        code: 0
        data: [{client_id: 'emqx-api-test:v1', node: emqx@127.0.0.1, qos: 0, topic: /test}]
    v3.list_node_subscriptions:
      summary: Subscriptions / List all Subscriptions of a Node
      value:
        code: 0
        data:
          - {client_id: 'emqx-api-test:v1', node: emqx@127.0.0.1, qos: 0, topic: /test}
          - {client_id: mqttjs_406e3f9a, node: emqx@127.0.0.1, qos: 0, topic: /test}
        meta: {count: 2, limit: 10000, page: 1}
    v3.lookup_client_subscriptions_with_node:
      summary: Subscriptions / List Subscriptions of a Client on a node
      value:
        code: 0
        data: [{client_id: 'emqx-api-test:v1', node: emqx@127.0.0.1, qos: 0, topic: /test}]
    v3.list_nodes_routes:
      summary: Routes / List all Routes in the Cluster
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
    v3.lookup_routes: {summary: Routes / Retrieve a Route of Topic in the Cluster, value: {code: 0, data: []}}
    v3.mqtt_publish.request:
      summary: Publish/Subscribe / Publish Message
      value: {topic: test_topic, payload: hello, qos: 1, retain: false, client_id: mqttjs_ab9069449e}
    v3.mqtt_publish: {summary: Publish/Subscribe / Publish Message, value: {code: 0}}
    v3.mqtt_subscribe.request:
      summary: Publish/Subscribe / Create a Subscription
      value: {topic: test_topic, qos: 1, client_id: mqttjs_ab9069449e}
    v3.mqtt_subscribe: {summary: Publish/Subscribe / Create a Subscription, value: {code: 112, message: session_not_found}}
    v3.mqtt_unsubscribe.request:
      summary: Publish/Subscribe / Unsubscribe Topic
      value: {topic: test_topic, payload: hello, qos: 1, retain: false, client_id: mqttjs_ab9069449e}
    v3.mqtt_unsubscribe: {summary: Publish/Subscribe / Unsubscribe Topic, value: {code: 112, message: session_not_found}}
    v3.list_all_plugins:
      summary: Plugins / List all Plugins of Cluster
      value:
        code: 0
        data:
          - node: emqx@127.0.0.1
            plugins:
              - name: emqx_auth_clientid
                version: '3.0'
                description: EMQ X Authentication with ClientId/Password
                active: false
              - name: emqx_auth_http
                version: '3.0'
                description: EMQ X Authentication/ACL with HTTP API
                active: false
              - {name: emqx_auth_jwt, version: '3.0', description: EMQ X Authentication with JWT, active: false}
              - name: emqx_auth_ldap
                version: '3.0'
                description: EMQ X Authentication/ACL with LDAP
                active: false
              - name: emqx_auth_mongo
                version: '3.0'
                description: EMQ X Authentication/ACL with MongoDB
                active: false
              - name: emqx_auth_mysql
                version: '3.0'
                description: EMQ X Authentication/ACL with MySQL
                active: false
              - name: emqx_auth_pgsql
                version: '3.0'
                description: EMQ X Authentication/ACL with PostgreSQL
                active: false
              - name: emqx_auth_redis
                version: '3.0'
                description: EMQ X Authentication/ACL with Redis
                active: false
              - name: emqx_auth_username
                version: '3.0'
                description: EMQ X Authentication with Username/Password
                active: false
              - {name: emqx_coap, version: '3.0', description: EMQ X CoAP Gateway, active: false}
              - {name: emqx_dashboard, version: '3.0', description: EMQ X Web Dashboard, active: true}
              - {name: emqx_delayed_publish, version: '3.0', description: EMQ X Delayed Publish, active: true}
              - {name: emqx_lwm2m, version: '3.0', description: EMQ X LwM2M Gateway, active: false}
              - {name: emqx_management, version: '3.0', description: EMQ X Management API and CLI, active: true}
              - {name: emqx_plugin_template, version: '3.0', description: EMQ X Plugin Template, active: false}
              - {name: emqx_recon, version: '3.0', description: EMQ X Recon Plugin, active: true}
              - {name: emqx_reloader, version: '3.0', description: EMQ X Reloader Plugin, active: false}
              - {name: emqx_retainer, version: '3.0', description: EMQ X Retainer, active: true}
              - {name: emqx_sn, version: '3.0', description: EMQ X MQTT-SN Gateway, active: false}
              - {name: emqx_statsd, version: '3.0', description: Statsd for EMQ X, active: false}
              - {name: emqx_stomp, version: '3.0', description: EMQ X Stomp Protocol Plugin, active: false}
              - {name: emqx_web_hook, version: '3.0', description: EMQ X Webhook Plugin, active: false}
    v3.list_node_plugins:
      summary: Plugins / List all Plugins of a Node
      value:
        code: 0
        data:
          - name: emqx_auth_clientid
            version: '3.0'
            description: EMQ X Authentication with ClientId/Password
            active: false
          - name: emqx_auth_http
            version: '3.0'
            description: EMQ X Authentication/ACL with HTTP API
            active: false
          - {name: emqx_auth_jwt, version: '3.0', description: EMQ X Authentication with JWT, active: false}
          - name: emqx_auth_ldap
            version: '3.0'
            description: EMQ X Authentication/ACL with LDAP
            active: false
          - name: emqx_auth_mongo
            version: '3.0'
            description: EMQ X Authentication/ACL with MongoDB
            active: false
          - name: emqx_auth_mysql
            version: '3.0'
            description: EMQ X Authentication/ACL with MySQL
            active: false
          - name: emqx_auth_pgsql
            version: '3.0'
            description: EMQ X Authentication/ACL with PostgreSQL
            active: false
          - name: emqx_auth_redis
            version: '3.0'
            description: EMQ X Authentication/ACL with Redis
            active: false
          - name: emqx_auth_username
            version: '3.0'
            description: EMQ X Authentication with Username/Password
            active: false
          - {name: emqx_coap, version: '3.0', description: EMQ X CoAP Gateway, active: false}
          - {name: emqx_dashboard, version: '3.0', description: EMQ X Web Dashboard, active: true}
          - {name: emqx_delayed_publish, version: '3.0', description: EMQ X Delayed Publish, active: true}
          - {name: emqx_lwm2m, version: '3.0', description: EMQ X LwM2M Gateway, active: false}
          - {name: emqx_management, version: '3.0', description: EMQ X Management API and CLI, active: true}
          - {name: emqx_plugin_template, version: '3.0', description: EMQ X Plugin Template, active: false}
          - {name: emqx_recon, version: '3.0', description: EMQ X Recon Plugin, active: true}
          - {name: emqx_reloader, version: '3.0', description: EMQ X Reloader Plugin, active: false}
          - {name: emqx_retainer, version: '3.0', description: EMQ X Retainer, active: true}
          - {name: emqx_sn, version: '3.0', description: EMQ X MQTT-SN Gateway, active: false}
          - {name: emqx_statsd, version: '3.0', description: Statsd for EMQ X, active: false}
          - {name: emqx_stomp, version: '3.0', description: EMQ X Stomp Protocol Plugin, active: false}
          - {name: emqx_web_hook, version: '3.0', description: EMQ X Webhook Plugin, active: false}
    v3.load_plugin: {summary: Plugins / Start a Plugin, value: {code: 0}}
    v3.unload_plugin: {summary: Plugins / Start a Plugin, value: {code: 0}}
    v3.list_listeners:
      summary: Listeners / List all Listeners of Cluster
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
      summary: Listeners / ist all Listeners of a Node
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
      summary: Statistics of packet sent and received / Get Statistics in the Cluster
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
      summary: Statistics of packet sent and received / Get Statistics of specified Node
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
    v3.list_stats:
      summary: Statistics of connected session / Get Statistics of connected session of Cluster
      value:
        code: 0
        data:
          - node: emqx@127.0.0.1
            subscriptions/shared/max: 0
            subscriptions/max: 2
            subscribers/max: 2
            topics/count: 0
            subscriptions/count: 0
            topics/max: 1
            sessions/persistent/max: 2
            connections/max: 2
            subscriptions/shared/count: 0
            sessions/persistent/count: 0
            retained/count: 3
            routes/count: 0
            sessions/count: 0
            retained/max: 3
            sessions/max: 2
            routes/max: 1
            subscribers/count: 0
            connections/count: 0
    v3.lookup_node_stats:
      summary: Statistics of connected session / Get Statistics of connected session on specified node
      value:
        code: 0
        data:
          subscriptions/shared/max: 0
          subscriptions/max: 2
          subscribers/max: 2
          topics/count: 0
          subscriptions/count: 0
          topics/max: 1
          sessions/persistent/max: 2
          connections/max: 2
          subscriptions/shared/count: 0
          sessions/persistent/count: 0
          retained/count: 3
          routes/count: 0
          sessions/count: 0
          retained/max: 3
          sessions/max: 2
          routes/max: 1
          subscribers/count: 0
          connections/count: 0
    v3.get_all_configs:
      summary: Hot configuration / Get Modifiable configuration items of Cluster
      value:
        code: 0
        data:
          - config:
              - {key: retainer.expiry_interval, value: '0', datatpye: 'integer, duration', app: emqx_retainer}
              - {key: retainer.max_payload_size, value: '1048576', datatpye: bytesize, app: emqx_retainer}
              - {key: retainer.max_retained_messages, value: '0', datatpye: integer, app: emqx_retainer}
            node: emqx@127.0.0.1
    v3.update_config.request:
      summary: Hot configuration / Modify configuration items of Cluster
      value: {key: mqtt.allow_anonymous, value: 'false'}
    v3.update_config: {summary: Hot configuration / Modify configuration items of Cluster, value: {code: 0}}
    v3.update_node_config.request:
      summary: Hot configuration / Modify configuration items of specified node
      value: {key: mqtt.allow_anonymous, value: 'false'}
    v3.update_node_config:
      summary: Hot configuration / Modify configuration items of specified node
      value: {code: 0}
    v3.list_node_alarms: {summary: Alarms / Get Modifiable alarms of Cluster, value: {code: 0, data: []}}
    v3.list_all_alarms:
      summary: Alarms / Get Modifiable alarms of specified node
      value:
        code: 0
        data: [{alarms: [], node: emqx@127.0.0.1}]
    v3.list_banned:
      summary: Banned / List all Banned of Cluster
      value:
        code: 0
        data:
          - as: client_id
            by: undefined
            desc: normal banned
            reason: banned the clientId
            until: 1536146187
            who: clientId/username/ipAddress
        meta: {count: 1, limit: 10000, page: 1}
    v3.create_banned.request:
      summary: Banned / Create a Banned
      value:
        who: clientId/username/ipAddress
        as: client_id
        reason: banned the clientId
        desc: normal banned
        until: 1536146187
    v3.create_banned:
      summary: Banned / Create a Banned
      value:
        code: 0
        data:
          who: clientId/username/ipAddress
          as: client_id
          reason: banned the clientId
          desc: normal banned
          until: 1536146187
    v3.delete_banned: {summary: Banned / Delete a Banned, value: {code: 0}}
    v3.list_routes:
      summary: Routes
      value:
        code: 0
        data: [{topic: /test, node: emqx@127.0.0.1}]
        meta: {page: 1, limit: 10000, count: 1}
    v3.lookup_routes_hit: {summary: Routes, value: {code: 0, data: [{topic: /test, node: emqx@127.0.0.1}]}}
    v3.clean_acl_cache: {summary: Connections, value: {code: 0}}
    v3.get_node_configs_corrected:
      summary: Hot configuration
      value:
        code: 0
        data:
          - {key: retainer.expiry_interval, value: '0', datatpye: 'integer, duration', app: emqx_retainer}
          - {key: retainer.max_payload_size, value: '1048576', datatpye: bytesize, app: emqx_retainer}
          - {key: retainer.max_retained_messages, value: '0', datatpye: integer, app: emqx_retainer}
    v3.get_plugin_configs:
      summary: Hot configuration
      value:
        code: 0
        data:
          - {key: reloader.interval, value: '60s', desc: '', required: true}
          - {key: reloader.logfile, value: reloader.log, desc: '', required: true}
    v3.update_plugin_configs.request:
      summary: Hot configuration
      value: {reloader.interval: '60s', reloader.logfile: reloader.log}
    v3.update_plugin_configs: {summary: Hot configuration, value: {code: 0}}
    v3.list_apps:
      summary: Applications
      value:
        code: 0
        data: [{app_id: '123456', name: test, desc: Application user, status: true, expired: undefined}]
    v3.add_app.request:
      summary: Applications
      value: {app_id: '123456', name: test, desc: Application user, status: true, expired: null}
    v3.add_app: {summary: Applications, value: {code: 0, data: {secret: MjgyMDgwNDQ5Mzk1NTkyODc4MzY0NjU5ODQxMzI2NzY}}}
    v3.lookup_app:
      summary: Applications
      value:
        code: 0
        data:
          app_id: '123456'
          name: test
          desc: Application user
          status: true
          expired: undefined
          secret: MjgyMDgwNDQ5Mzk1NTkyODc4MzY0NjU5ODQxMzI2NzY
    v3.update_app.request: {summary: Applications, value: {name: test 2, desc: '', status: true}}
    v3.update_app: {summary: Applications, value: {code: 0}}
    v3.del_app: {summary: Applications, value: {code: 0}}
    v3.list_users: {summary: Users, value: {code: 0, data: [{username: admin, tags: administrator}]}}
    v3.create_user.request: {summary: Users, value: {username: test_user, password: password, tags: user}}
    v3.create_user: {summary: Users, value: {code: 0}}
    v3.update_user.request: {summary: Users, value: {tags: admin}}
    v3.update_user: {summary: Users, value: {code: 0}}
    v3.delete_user: {summary: Users, value: {code: 0}}
    v3.auth_user.request: {summary: Users, value: {username: test_user, password: password}}
    v3.auth_user: {summary: Users, value: {code: 0}}
    v3.change_pwd.request: {summary: Users, value: {old_pwd: password, new_pwd: newpassword}}
    v3.change_pwd: {summary: Users, value: {code: 0}}
    v3e.plugin_started: {summary: Errors, value: {code: 102, message: already_started}}
    v3e.plugin_not_started: {summary: Errors, value: {code: 102, message: not_started}}
    v3e.plugin_unknown: {summary: Errors, value: Not found.}
    v3e.kick_unknown: {summary: Errors, value: {code: 112, message: not_found}}
    v3e.subscribe_unknown.request: {summary: Errors, value: {client_id: nobody, topic: t}}
    v3e.subscribe_unknown: {summary: Errors, value: {code: 112, message: session_not_found}}
    v3e.bad_topic.request: {summary: Errors, value: {topic: 'a/#'}}
    v3e.bad_topic: {summary: Errors, value: {code: 115, message: bad_topic}}
    v3e.banned_missing:
      summary: Errors
      value: {code: 107, message: "missing mandatory params: ['who', 'as']"}
    v3e.banned_bad_as:
      summary: Errors
      value: {code: 108, message: "value of 'as' must be one of: ['client_id', 'username', 'ip_address'], and is the string \"nick\""}
    v3e.delete_admin: {summary: Errors, value: {code: 102, message: Cannot delete admin}}
    v3e.auth_failed.request: {summary: Errors, value: {username: admin, password: wrong}}
    v3e.auth_failed: {summary: Errors, value: {code: 102, message: Password Error}}
    v3e.unauthorized: {summary: Errors, value: UNAUTHORIZED}
    v3e.not_json: {summary: Errors, value: "Bad Request: at byte 2 of the body: invalid character 'o' in literal true (expecting 'r')"}
    v3e.unknown_node: {summary: Errors, value: Not found.}
    v3e.no_such_path: {summary: Errors, value: Not found.}
    v3.pagination:
      summary: Error Message/Pagination
      value: {code: 0, data: [], meta: {page: 1, limit: 10000, count: 0}}
x-lacewing-examples:
  - id: v3e.no_such_path
    section: Errors
    method: GET
    path: api/v3/nosuch
    status: 404
    response: v3e.no_such_path
    mediaType: text/plain
    documented: false

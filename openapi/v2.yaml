openapi: '3.0.3'

info:
  title: Lacewing REST API v2
  version: '2.3.11'
  license: {name: Apache-2.0}
  description: |
    Lacewing's implementation of the EMQ 2.x management API.

    Every request that matches an operation gets HTTP 200 with a JSON envelope: `{"code": 0, "result": ...}` on success, or `{"code": N}` with an optional `message` on an error. If there is no data, `result` is an empty list. An unknown path or method, or invalid paging parameters, return 404 with an empty body. An unknown node returns 404 with a text that names a valid one.

    * Authenticate as an admin user with HTTP Basic. Only `POST /auth` needs no credentials. Authentication comes before routing, so an unknown path without credentials returns 401.
    * A trailing slash is optional on every path. Client IDs and topics may contain raw slashes, and are percent-decoded once.
    * The request body is parsed as JSON regardless of its Content-Type. An empty body counts as `{}`. Unknown fields and query parameters are ignored. An integer may be written in any JSON notation, such as `1.0`.
    * Requests are checked in this order: credentials, route, JSON syntax (109), required fields (107, `params error`), field types (108, `params type error`), and then the operation's own rules.
    * Times are in the server's local time zone.

servers:
  - {url: /api/v2, description: 'The listener that served this document: API (8080) or dashboard (18083).'}

tags:
  - {name: Nodes, description: Cluster nodes and their resource usage.}
  - {name: Clients, description: Connected clients.}
  - {name: Sessions, description: Sessions of connected and offline clients.}
  - {name: Subscriptions, description: Subscriptions of sessions.}
  - {name: Routes, description: Which nodes have subscribers for each filter.}
  - {name: Messages, description: Publishing.}
  - {name: Plugins, description: Plugins of a node.}
  - {name: Listeners, description: Open listeners.}
  - {name: Metrics, description: Counters.}
  - {name: Statistics, description: Gauges and their high-water marks.}
  - {name: Users, description: Admin users.}
  - {name: Configuration, description: Settings that can be changed at run time.}
  - {name: Alarms, description: Active alarms.}

security: [{adminUser: []}]

# The limits of a request body in bytes, unless its operation declares one. The second applies where no credentials are needed.
x-max-body: 1048576
x-max-open-body: 16384

# Every operation can give these responses, so the operations do not repeat them.
x-common-responses:
  '401': {$ref: '#/components/responses/Rejected'}
  '404': {description: The node is unknown., content: {text/plain: {schema: {type: string}}}}
  '503': {$ref: '#/components/responses/NoLeader'}

paths:
  /management/nodes:
    get:
      operationId: list_nodes
      x-required-role: viewer
      tags: [Nodes]
      summary: Describe every node
      description: >-
        Returns the name, release and uptime of each node. A stopped node has only its name and `node_status`.
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeInfoListAnswer'}
              examples:
                v2.management_nodes: {$ref: '#/components/examples/v2.management_nodes'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.management_nodes
          section: Nodes / List all Nodes in the Cluster
          method: GET
          path: api/v2/management/nodes
          status: 200
          response: v2.management_nodes
          documented: true

  '/management/nodes/{node}':
    get:
      operationId: get_node
      x-required-role: viewer
      tags: [Nodes]
      summary: Describe one node
      description: >-
        Returns the row of `list_nodes` for one node, without `name`. An unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeInfoOneAnswer'}
              examples:
                v2.management_node: {$ref: '#/components/examples/v2.management_node'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.management_node
          section: "Nodes / Retrieve a Node's Info"
          method: GET
          path: api/v2/management/nodes/emq@127.0.0.1
          status: 200
          response: v2.management_node
          documented: true

  /monitoring/nodes:
    get:
      operationId: list_monitoring_nodes
      x-required-role: viewer
      tags: [Nodes]
      summary: Show the resource usage of every node
      description: >-
        Returns the memory, load, tasks, file descriptors and connected clients of each node. A stopped node has only
        its name and `node_status`.
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeFiguresListAnswer'}
              examples:
                v2.monitoring_nodes: {$ref: '#/components/examples/v2.monitoring_nodes'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_nodes
          section: "Nodes / List all Nodes'statistics in the Cluster"
          method: GET
          path: api/v2/monitoring/nodes
          status: 200
          response: v2.monitoring_nodes
          documented: true

  '/monitoring/nodes/{node}':
    get:
      operationId: get_monitoring_node
      x-required-role: viewer
      tags: [Nodes]
      summary: Show the resource usage of one node
      description: >-
        Returns the row of `list_monitoring_nodes` for one node. An unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeFiguresOneAnswer'}
              examples:
                v2.monitoring_node: {$ref: '#/components/examples/v2.monitoring_node'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_node
          section: "Nodes / Retrieve a node's statistics"
          method: GET
          path: api/v2/monitoring/nodes/emq@127.0.0.1
          status: 200
          response: v2.monitoring_node
          documented: true

  '/nodes/{node}/clients':
    get:
      operationId: list_node_clients
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: List the clients of a node
      description: >-
        Lists the clients that are connected to the node. Rows are in a fixed order, so consecutive pages do not overlap
        or skip rows. A non-numeric page or size, or a size below 1, returns 404 with an empty body. An unknown node
        returns 404 with an empty body.
      parameters:
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/curr_page'}
        - {$ref: '#/components/parameters/page_size'}
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClientPageAnswer'}
              examples:
                v2.node_clients: {$ref: '#/components/examples/v2.node_clients'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.node_clients
          section: Clients / List all Clients on a Node
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/clients
          status: 200
          response: v2.node_clients
          documented: true

  '/nodes/{node}/clients/{clientid}':
    get:
      operationId: lookup_node_client
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: Find a client on a node
      description: >-
        Returns the connected client with this ID, if it is on the node. If nothing matches, `objects` is empty. An
        unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClientObjectsAnswer'}
              examples:
                v2.node_client: {$ref: '#/components/examples/v2.node_client'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.node_client
          section: Clients / Retrieve a Client on a Node
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/clients/C_1492145414740
          status: 200
          response: v2.node_client
          documented: true

  '/clients/{clientid}':
    get:
      operationId: lookup_client
      x-leased: true
      x-required-role: viewer
      x-redact: false
      tags: [Clients]
      summary: Find a client in the cluster
      description: >-
        Returns the connected client with this ID from whichever node has it. If nothing matches, `objects` is empty.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClientObjectsAnswer'}
              examples:
                v2.client: {$ref: '#/components/examples/v2.client'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.client
          section: Clients / Retrieve a Client in the Cluster
          method: GET
          path: api/v2/clients/C_1492145414740
          status: 200
          response: v2.client
          documented: true
    delete:
      operationId: kick_client
      x-required-role: operator
      x-also-allowed: [provisioner]
      tags: [Clients]
      summary: Disconnect a client
      description: >-
        Closes the client's connection immediately and publishes its will. A persistent session is kept. The response is
        sent once the client is no longer listed. Returns code 112, without a message, if the client is not connected.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or error code 112.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.client_kick: {$ref: '#/components/examples/v2.client_kick'}
                v2e.kick_unknown: {$ref: '#/components/examples/v2e.kick_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [112]
      x-lacewing-examples:
        - id: v2.client_kick
          section: Clients / Disconnect a Specified Client in the Cluster
          method: DELETE
          path: api/v2/clients/C_1492145414740
          status: 200
          response: v2.client_kick
          documented: true
        - id: v2e.kick_unknown
          section: Errors
          method: DELETE
          path: api/v2/clients/nobody
          status: 200
          response: v2e.kick_unknown
          documented: false

  '/clients/{clientid}/clean_acl_cache':
    put:
      operationId: clean_acl_cache
      x-required-role: operator
      tags: [Clients]
      summary: Drop a cached ACL decision
      description: >-
        Drops the client's cached publish decision for exactly this topic, so that the next publish checks the access
        rules again.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/AclTopic'}
            examples:
              v2.client_clean_acl_cache.request:
                $ref: '#/components/examples/v2.client_clean_acl_cache.request'
      responses:
        '200':
          description: 'The result, or error code 107, 108, 109, 112.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.client_clean_acl_cache: {$ref: '#/components/examples/v2.client_clean_acl_cache'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [107, 108, 109, 112]
      x-lacewing-examples:
        - id: v2.client_clean_acl_cache
          section: Clients / Clear the ACL of a Specified Client in the Cluster
          method: PUT
          path: api/v2/clients/C_1492145414740/clean_acl_cache
          request: v2.client_clean_acl_cache.request
          status: 200
          response: v2.client_clean_acl_cache
          documented: true

  '/nodes/{node}/sessions':
    get:
      operationId: list_node_sessions
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: List the sessions of a node
      description: >-
        Lists the node's sessions, including the persistent sessions of offline clients. Rows are in a fixed order, so
        consecutive pages do not overlap or skip rows. A non-numeric page or size, or a size below 1, returns 404 with
        an empty body. An unknown node returns 404 with an empty body.
      parameters:
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/curr_page'}
        - {$ref: '#/components/parameters/page_size'}
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SessionPageAnswer'}
              examples:
                v2.node_sessions: {$ref: '#/components/examples/v2.node_sessions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.node_sessions
          section: Sessions / List all Sessions on a Node
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/sessions
          status: 200
          response: v2.node_sessions
          documented: true

  '/node/{node}/sessions':
    get:
      operationId: list_node_sessions_alias
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: List the sessions of a node (alternative path)
      description: The same as `list_node_sessions`. The EMQ documentation also spells the path with `node/`.
      parameters:
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/curr_page'}
        - {$ref: '#/components/parameters/page_size'}
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SessionPageAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]

  '/nodes/{node}/sessions/{clientid}':
    get:
      operationId: lookup_node_session
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: Find a session on a node
      description: >-
        Returns the session with this client ID, if the node has it. If nothing matches, `objects` is empty. An unknown
        node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SessionObjectsAnswer'}
              examples:
                v2.node_session: {$ref: '#/components/examples/v2.node_session'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.node_session
          section: Sessions / Retrieve a Session on a Node
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/sessions/C_1492145414740
          status: 200
          response: v2.node_session
          documented: true

  '/node/{node}/sessions/{clientid}':
    get:
      operationId: lookup_node_session_alias
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: Find a session on a node (alternative path)
      description: 'The same as `lookup_node_session`, with `node/` in the path.'
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SessionObjectsAnswer'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]

  '/sessions/{clientid}':
    get:
      operationId: lookup_session
      x-leased: true
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: Find a session in the cluster
      description: >-
        Returns the session with this client ID from whichever node has it. If nothing matches, `objects` is empty.
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SessionObjectsAnswer'}
              examples:
                v2.session: {$ref: '#/components/examples/v2.session'}
                v2x.session_2_3: {$ref: '#/components/examples/v2x.session_2_3'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.session
          section: Sessions / Retrieve a Session in the Cluster
          method: GET
          path: api/v2/sessions/C_1492145414740
          status: 200
          response: v2.session
          documented: true
        - id: v2x.session_2_3
          section: Sessions
          method: GET
          path: api/v2/sessions/mqttjs_722b4d845f
          status: 200
          response: v2x.session_2_3
          documented: true

  '/nodes/{node}/subscriptions':
    get:
      operationId: list_node_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscriptions of a node
      description: >-
        Returns one row for each client and topic filter on the node. Rows are in a fixed order, so consecutive pages do
        not overlap or skip rows. A non-numeric page or size, or a size below 1, returns 404 with an empty body. An
        unknown node returns 404 with an empty body.
      parameters:
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/curr_page'}
        - {$ref: '#/components/parameters/page_size'}
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SubscriptionPageAnswer'}
              examples:
                v2.node_subscriptions: {$ref: '#/components/examples/v2.node_subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.node_subscriptions
          section: Subscriptions / List all Subscriptions of a Node
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/subscriptions
          status: 200
          response: v2.node_subscriptions
          documented: true

  '/nodes/{node}/subscriptions/{clientid}':
    get:
      operationId: lookup_node_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscriptions of a client on a node
      description: >-
        Returns all subscriptions of the client, if the node has its session. If nothing matches, `objects` is empty. An
        unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SubscriptionObjectsAnswer'}
              examples:
                v2x.node_client_subscriptions: {$ref: '#/components/examples/v2x.node_client_subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2x.node_client_subscriptions
          section: Subscriptions
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/subscriptions/mqttjs_722b4d845f
          status: 200
          response: v2x.node_client_subscriptions
          documented: true

  '/subscriptions/{clientid}':
    get:
      operationId: lookup_subscriptions
      x-required-role: viewer
      x-redact: false
      tags: [Subscriptions]
      summary: List the subscriptions of a client
      description: 'Returns all subscriptions of the client, on any node. If nothing matches, `objects` is empty.'
      parameters: [{$ref: '#/components/parameters/clientid'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SubscriptionObjectsAnswer'}
              examples:
                v2.subscriptions: {$ref: '#/components/examples/v2.subscriptions'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.subscriptions
          section: Subscriptions / List Subscriptions of a Client
          method: GET
          path: api/v2/subscriptions/C_1492145414740
          status: 200
          response: v2.subscriptions
          documented: true

  /routes:
    get:
      operationId: list_routes
      x-required-role: viewer
      x-redact: false
      tags: [Routes]
      summary: List the routes of the cluster
      description: >-
        Returns one row for each topic filter and node. Rows are in a fixed order, so consecutive pages do not overlap
        or skip rows. A non-numeric page or size, or a size below 1, returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/curr_page'}, {$ref: '#/components/parameters/page_size'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RoutePageAnswer'}
              examples:
                v2.routes: {$ref: '#/components/examples/v2.routes'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.routes
          section: Routes / List all Routes in the Cluster
          method: GET
          path: api/v2/routes
          status: 200
          response: v2.routes
          documented: true

  '/routes/{topic}':
    get:
      operationId: lookup_routes
      x-required-role: viewer
      x-redact: false
      tags: [Routes]
      summary: Find the routes of a topic filter
      description: >-
        Returns the routes whose filter equals the given string. Wildcards are not expanded. Everything after `routes/`
        is the filter, a leading slash included: `routes//a` and `routes/%2Fa` both mean `/a`. If nothing matches,
        `objects` is empty.
      parameters: [{$ref: '#/components/parameters/topic'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RouteObjectsAnswer'}
              examples:
                v2.route: {$ref: '#/components/examples/v2.route'}
                v2x.route_slash: {$ref: '#/components/examples/v2x.route_slash'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.route
          section: Routes / Retrieve a Route in the Cluster
          method: GET
          path: api/v2/routes/topic
          status: 200
          response: v2.route
          documented: true
        - id: v2x.route_slash
          section: Routes
          method: GET
          path: api/v2/routes//World
          status: 200
          response: v2x.route_slash
          documented: true

  /mqtt/publish:
    post:
      operationId: mqtt_publish
      x-required-role: publisher
      x-leased: true
      x-audit: never
      tags: [Messages]
      summary: Publish a message
      description: >-
        Delivers the message to each subscriber at the lower of the message's and the subscription's QoS. If `retain` is
        set, the message is retained, and an empty payload deletes the retained message. Returns code 102 if the topic
        is empty, is too long or contains wildcards.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PublishBody'}
            examples:
              v2.mqtt_publish.request: {$ref: '#/components/examples/v2.mqtt_publish.request'}
              v2e.bad_topic.request: {$ref: '#/components/examples/v2e.bad_topic.request'}
      responses:
        '200':
          description: 'The result, or error code 102, 107, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.mqtt_publish: {$ref: '#/components/examples/v2.mqtt_publish'}
                v2e.missing_param: {$ref: '#/components/examples/v2e.missing_param'}
                v2e.param_type: {$ref: '#/components/examples/v2e.param_type'}
                v2e.not_json: {$ref: '#/components/examples/v2e.not_json'}
                v2e.bad_topic: {$ref: '#/components/examples/v2e.bad_topic'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108, 109]
      x-lacewing-examples:
        - id: v2.mqtt_publish
          section: Messages / Publish MQTT Message
          method: POST
          path: api/v2/mqtt/publish
          request: v2.mqtt_publish.request
          status: 200
          response: v2.mqtt_publish
          documented: true
        - id: v2e.missing_param
          section: Errors
          method: POST
          path: api/v2/mqtt/publish
          rawBody: '{"payload": "x"}'
          status: 200
          response: v2e.missing_param
          documented: false
        - id: v2e.param_type
          section: Errors
          method: POST
          path: api/v2/mqtt/publish
          rawBody: '{"topic": 1, "payload": "x"}'
          status: 200
          response: v2e.param_type
          documented: false
        - id: v2e.not_json
          section: Errors
          method: POST
          path: api/v2/mqtt/publish
          rawBody: topic=test
          status: 200
          response: v2e.not_json
          documented: false
        - id: v2e.bad_topic
          section: Errors
          method: POST
          path: api/v2/mqtt/publish
          request: v2e.bad_topic.request
          status: 200
          response: v2e.bad_topic
          documented: false

  /mqtt/subscribe:
    post:
      operationId: mqtt_subscribe
      x-required-role: operator
      x-audit: request
      tags: [Subscriptions]
      summary: Subscribe on behalf of a client
      description: >-
        Adds a subscription to the session of a connected or offline client, and delivers matching retained messages.
        Subscribing again replaces the QoS. Wildcards are allowed. Returns code 102 with a message if the client has no
        session or the filter is malformed.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SubscribeBody'}
            examples:
              v2.mqtt_subscribe.request: {$ref: '#/components/examples/v2.mqtt_subscribe.request'}
              v2e.subscribe_unknown.request: {$ref: '#/components/examples/v2e.subscribe_unknown.request'}
      responses:
        '200':
          description: 'The result, or error code 102, 107, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.mqtt_subscribe: {$ref: '#/components/examples/v2.mqtt_subscribe'}
                v2e.subscribe_unknown: {$ref: '#/components/examples/v2e.subscribe_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108, 109]
      x-lacewing-examples:
        - id: v2.mqtt_subscribe
          section: Subscriptions / Create a Subscription
          method: POST
          path: api/v2/mqtt/subscribe
          request: v2.mqtt_subscribe.request
          status: 200
          response: v2.mqtt_subscribe
          documented: true
        - id: v2e.subscribe_unknown
          section: Errors
          method: POST
          path: api/v2/mqtt/subscribe
          request: v2e.subscribe_unknown.request
          status: 200
          response: v2e.subscribe_unknown
          documented: false

  /mqtt/unsubscribe:
    post:
      operationId: mqtt_unsubscribe
      x-required-role: operator
      x-audit: request
      tags: [Subscriptions]
      summary: Unsubscribe on behalf of a client
      description: >-
        Removes a subscription from the client's session, and succeeds even if the session does not have it. Returns
        code 102 if the client has no session.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/UnsubscribeBody'}
            examples:
              v2x.mqtt_unsubscribe.request: {$ref: '#/components/examples/v2x.mqtt_unsubscribe.request'}
      responses:
        '200':
          description: 'The result, or error code 102, 107, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2x.mqtt_unsubscribe: {$ref: '#/components/examples/v2x.mqtt_unsubscribe'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108, 109]
      x-lacewing-examples:
        - id: v2x.mqtt_unsubscribe
          section: Publish/Subscribe
          method: POST
          path: api/v2/mqtt/unsubscribe
          request: v2x.mqtt_unsubscribe.request
          status: 200
          response: v2x.mqtt_unsubscribe
          documented: true

  '/nodes/{node}/plugins':
    get:
      operationId: list_node_plugins
      x-required-role: viewer
      tags: [Plugins]
      summary: List the plugins of a node
      description: Sorted by name. An unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PluginListAnswer'}
              examples:
                v2.node_plugins: {$ref: '#/components/examples/v2.node_plugins'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.node_plugins
          section: Plugins / List all Plugins of a Node
          method: GET
          path: '/api/v2/nodes/{node_name}/plugins/'
          status: 200
          response: v2.node_plugins
          documented: true

  '/nodes/{node}/plugins/{name}':
    put:
      operationId: switch_node_plugin
      x-required-role: admin
      tags: [Plugins]
      summary: Start or stop a plugin on a node
      description: >-
        Starts or stops the plugin. The state persists across restarts. The name may have the prefix `emq_` or `emqx_`.
        Returns code 110 if the plugin is already running, 111 if it is already stopped, and 102 with the message
        `unknown` if it does not exist. An unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/name'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PluginSwitch'}
            examples:
              v2x.plugin_switch_2_3.request: {$ref: '#/components/examples/v2x.plugin_switch_2_3.request'}
              v2e.plugin_started.request: {$ref: '#/components/examples/v2e.plugin_started.request'}
              v2e.plugin_not_started.request: {$ref: '#/components/examples/v2e.plugin_not_started.request'}
              v2e.plugin_unknown.request: {$ref: '#/components/examples/v2e.plugin_unknown.request'}
      responses:
        '200':
          description: 'The result, or error code 102, 107, 108, 109, 110, 111.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2x.plugin_switch_2_3: {$ref: '#/components/examples/v2x.plugin_switch_2_3'}
                v2e.plugin_started: {$ref: '#/components/examples/v2e.plugin_started'}
                v2e.plugin_not_started: {$ref: '#/components/examples/v2e.plugin_not_started'}
                v2e.plugin_unknown: {$ref: '#/components/examples/v2e.plugin_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108, 109, 110, 111]
      x-lacewing-examples:
        - id: v2x.plugin_switch_2_3
          section: Plugins
          method: PUT
          path: api/v2/nodes/emq@127.0.0.1/plugins/emq_recon
          request: v2x.plugin_switch_2_3.request
          status: 200
          response: v2x.plugin_switch_2_3
          documented: false
        - id: v2e.plugin_started
          section: Errors
          method: PUT
          path: api/v2/nodes/emq@127.0.0.1/plugins/emq_retainer
          request: v2e.plugin_started.request
          status: 200
          response: v2e.plugin_started
          documented: false
        - id: v2e.plugin_not_started
          section: Errors
          method: PUT
          path: api/v2/nodes/emq@127.0.0.1/plugins/emq_reloader
          request: v2e.plugin_not_started.request
          status: 200
          response: v2e.plugin_not_started
          documented: false
        - id: v2e.plugin_unknown
          section: Errors
          method: PUT
          path: api/v2/nodes/emq@127.0.0.1/plugins/emq_nosuch
          request: v2e.plugin_unknown.request
          status: 200
          response: v2e.plugin_unknown
          documented: false

  '/nodes/plugins/{name}':
    put:
      operationId: switch_plugin
      x-required-role: admin
      tags: [Plugins]
      summary: Start or stop a plugin on the local node
      description: 'The same as `switch_node_plugin`, for the node that receives the request.'
      parameters: [{$ref: '#/components/parameters/name'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PluginSwitch'}
            examples:
              v2.node_plugin_switch.request: {$ref: '#/components/examples/v2.node_plugin_switch.request'}
      responses:
        '200':
          description: 'The result, or error code 102, 107, 108, 109, 110, 111.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.node_plugin_switch: {$ref: '#/components/examples/v2.node_plugin_switch'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108, 109, 110, 111]
      x-lacewing-examples:
        - id: v2.node_plugin_switch
          section: Plugins / Start/Stop a Plugin
          method: PUT
          path: '/api/v2/nodes/plugins/{name}'
          request: v2.node_plugin_switch.request
          status: 200
          response: v2.node_plugin_switch
          documented: true

  /monitoring/listeners:
    get:
      operationId: list_listeners
      x-required-role: viewer
      tags: [Listeners]
      summary: List the listeners of every node
      description: >-
        Returns the open listeners with their bound addresses. The result is an object keyed by node name. With
        `management.v2_aggregates = array`, that object is wrapped in a list.
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListenersByNodeAnswer'}
              examples:
                v2.monitoring_listeners: {$ref: '#/components/examples/v2.monitoring_listeners'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_listeners
          section: Plugins / List all Listeners
          method: GET
          path: api/v2/monitoring/listeners
          status: 200
          response: v2.monitoring_listeners
          documented: true

  '/monitoring/listeners/{node}':
    get:
      operationId: list_node_listeners
      x-required-role: viewer
      tags: [Listeners]
      summary: List the listeners of a node
      description: >-
        Returns the node's open listeners with their bound addresses. An unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ListenerListAnswer'}
              examples:
                v2.monitoring_node_listeners: {$ref: '#/components/examples/v2.monitoring_node_listeners'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_node_listeners
          section: Plugins / List listeners of a Node
          method: GET
          path: api/v2/monitoring/listeners/emq@127.0.0.1
          status: 200
          response: v2.monitoring_node_listeners
          documented: true

  /monitoring/metrics:
    get:
      operationId: list_metrics
      x-required-role: viewer
      x-health: true
      tags: [Metrics]
      summary: Show the metrics of every node
      description: >-
        Returns each node's counters since its start. The result is an object keyed by node name. With
        `management.v2_aggregates = array`, that object is wrapped in a list.
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/MetricsByNodeAnswer'}
              examples:
                v2.monitoring_metrics: {$ref: '#/components/examples/v2.monitoring_metrics'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_metrics
          section: Metrics / Get Metrics of all Nodes
          method: GET
          path: api/v2/monitoring/metrics/
          status: 200
          response: v2.monitoring_metrics
          documented: true

  '/monitoring/metrics/{node}':
    get:
      operationId: list_node_metrics
      x-required-role: viewer
      x-health: true
      tags: [Metrics]
      summary: Show the metrics of a node
      description: >-
        Returns the node's counters since its start. Every name is always present. An unknown node returns 404 with an
        empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/MetricsAnswer'}
              examples:
                v2.monitoring_node_metrics: {$ref: '#/components/examples/v2.monitoring_node_metrics'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_node_metrics
          section: Metrics / Get Metrics of a Node
          method: GET
          path: api/v2/monitoring/metrics/emq@127.0.0.1
          status: 200
          response: v2.monitoring_node_metrics
          documented: true

  /monitoring/stats:
    get:
      operationId: list_stats
      x-required-role: viewer
      x-health: true
      tags: [Statistics]
      summary: Show the statistics of every node
      description: >-
        Returns the gauges and their high-water marks. The result is an object keyed by node name. With
        `management.v2_aggregates = array`, that object is wrapped in a list.
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/StatsByNodeAnswer'}
              examples:
                v2.monitoring_stats: {$ref: '#/components/examples/v2.monitoring_stats'}
                v2x.monitoring_stats_array: {$ref: '#/components/examples/v2x.monitoring_stats_array'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_stats
          section: Statistics / Get Statistics of all Nodes
          method: GET
          path: api/v2/monitoring/stats
          status: 200
          response: v2.monitoring_stats
          documented: true
        - id: v2x.monitoring_stats_array
          section: Statistics
          method: GET
          path: api/v2/monitoring/stats
          status: 200
          response: v2x.monitoring_stats_array
          documented: true

  '/monitoring/stats/{node}':
    get:
      operationId: list_node_stats
      x-required-role: viewer
      x-health: true
      tags: [Statistics]
      summary: Show the statistics of a node
      description: >-
        Returns the gauges and their high-water marks. Every name is always present. An unknown node returns 404 with an
        empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/StatsAnswer'}
              examples:
                v2.monitoring_node_stats: {$ref: '#/components/examples/v2.monitoring_node_stats'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.monitoring_node_stats
          section: Statistics / Get Statistics of a Node
          method: GET
          path: api/v2/monitoring/stats/emq@127.0.0.1
          status: 200
          response: v2.monitoring_node_stats
          documented: true

  /users:
    get:
      operationId: list_users
      x-required-role: viewer
      x-redact: false
      tags: [Users]
      summary: List the admin users
      description: 'Returns names and tags, but never passwords.'
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UserListAnswer'}
              examples:
                v2.users: {$ref: '#/components/examples/v2.users'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2.users
          section: User Management / Retrieve Admin User List
          method: GET
          path: api/v2/users
          status: 200
          response: v2.users
          documented: true
        - id: v2e.unauthorized
          section: Errors
          method: GET
          path: api/v2/users
          status: 401
          documented: false
    post:
      operationId: create_user
      x-required-role: admin
      tags: [Users]
      summary: Create an admin user
      description: 'Returns code 104 if the name or password is empty, and 113 if the user already exists.'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/NewUser'}
            examples:
              v2.users_create.request: {$ref: '#/components/examples/v2.users_create.request'}
              v2e.user_exists.request: {$ref: '#/components/examples/v2e.user_exists.request'}
      responses:
        '200':
          description: 'The result, or error code 104, 107, 108, 109, 113.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.users_create: {$ref: '#/components/examples/v2.users_create'}
                v2e.user_exists: {$ref: '#/components/examples/v2e.user_exists'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [104, 107, 108, 109, 113]
      x-lacewing-examples:
        - id: v2.users_create
          section: User Management / Add Admin User
          method: POST
          path: api/v2/users
          request: v2.users_create.request
          status: 200
          response: v2.users_create
          documented: true
        - id: v2e.user_exists
          section: Errors
          method: POST
          path: api/v2/users
          request: v2e.user_exists.request
          status: 200
          response: v2e.user_exists
          documented: false

  '/users/{username}':
    get:
      operationId: lookup_user
      x-required-role: viewer
      x-redact: false
      tags: [Users]
      summary: Show an admin user
      description: "Returns the user's name and tags, or an empty list if the user does not exist."
      parameters: [{$ref: '#/components/parameters/username'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UserAnswer'}
              examples:
                v2x.user: {$ref: '#/components/examples/v2x.user'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2x.user
          section: User Management
          method: GET
          path: api/v2/users/test_user
          status: 200
          response: v2x.user
          documented: false
    put:
      operationId: update_user
      x-required-role: admin
      tags: [Users]
      summary: Change the tags of an admin user
      description: >-
        Changes only the tags, and ignores a username or password in the body. Returns code 105 if the user does not
        exist.
      parameters: [{$ref: '#/components/parameters/username'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/UserTags'}
            examples:
              v2.user_update.request: {$ref: '#/components/examples/v2.user_update.request'}
              v2e.user_unknown.request: {$ref: '#/components/examples/v2e.user_unknown.request'}
      responses:
        '200':
          description: 'The result, or error code 105, 107, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.user_update: {$ref: '#/components/examples/v2.user_update'}
                v2e.user_unknown: {$ref: '#/components/examples/v2e.user_unknown'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [105, 107, 108, 109]
      x-lacewing-examples:
        - id: v2.user_update
          section: User Management / Modify Admin User Information
          method: PUT
          path: api/v2/users/test_user
          request: v2.user_update.request
          status: 200
          response: v2.user_update
          documented: true
        - id: v2e.user_unknown
          section: Errors
          method: PUT
          path: api/v2/users/nobody
          request: v2e.user_unknown.request
          status: 200
          response: v2e.user_unknown
          documented: false
    delete:
      operationId: delete_user
      x-required-role: admin
      tags: [Users]
      summary: Delete an admin user
      description: 'Returns code 106 for `admin`, which cannot be deleted, and 105 if the user does not exist.'
      parameters: [{$ref: '#/components/parameters/username'}]
      responses:
        '200':
          description: 'The result, or error code 105, 106.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.user_delete: {$ref: '#/components/examples/v2.user_delete'}
                v2e.delete_admin: {$ref: '#/components/examples/v2e.delete_admin'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [105, 106]
      x-lacewing-examples:
        - id: v2.user_delete
          section: User Management / Delete Admin User
          method: DELETE
          path: api/v2/users/test_user
          status: 200
          response: v2.user_delete
          documented: true
        - id: v2e.delete_admin
          section: Errors
          method: DELETE
          path: api/v2/users/admin
          status: 200
          response: v2e.delete_admin
          documented: false

  /auth:
    post:
      operationId: auth_user
      x-required-role: none
      x-audit: login
      tags: [Users]
      summary: Check a username and password
      description: >-
        Checks the credentials in the body without creating a login session, and needs no authentication itself. Returns
        code 103 if they are wrong and 104 if either is empty. Too many failures return HTTP 429.
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Credentials'}
            examples:
              v2.auth.request: {$ref: '#/components/examples/v2.auth.request'}
              v2e.auth_failed.request: {$ref: '#/components/examples/v2e.auth_failed.request'}
      responses:
        '200':
          description: 'The result, or error code 103, 104, 107, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.auth: {$ref: '#/components/examples/v2.auth'}
                v2e.auth_failed: {$ref: '#/components/examples/v2e.auth_failed'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [103, 104, 107, 108, 109]
      x-lacewing-examples:
        - id: v2.auth
          section: User Management / Authenticate Admin User
          method: POST
          path: api/v2/auth
          request: v2.auth.request
          status: 200
          response: v2.auth
          documented: true
        - id: v2e.auth_failed
          section: Errors
          method: POST
          path: api/v2/auth
          request: v2e.auth_failed.request
          status: 200
          response: v2e.auth_failed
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
        Send either `new_pwd` and `old_pwd`, or `password` and `oldpassword`. The new password applies from the user's
        next request. Returns code 107 for an incomplete pair, 114 if the old password is wrong, and 105 if the user
        does not exist.
      parameters: [{$ref: '#/components/parameters/username'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ChangePassword'}
            examples:
              v2.change_pwd.request: {$ref: '#/components/examples/v2.change_pwd.request'}
              v2x.change_pwd_2_3.request: {$ref: '#/components/examples/v2x.change_pwd_2_3.request'}
              v2e.wrong_old_pwd.request: {$ref: '#/components/examples/v2e.wrong_old_pwd.request'}
      responses:
        '200':
          description: 'The result, or error code 105, 107, 108, 109, 114.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2.change_pwd: {$ref: '#/components/examples/v2.change_pwd'}
                v2x.change_pwd_2_3: {$ref: '#/components/examples/v2x.change_pwd_2_3'}
                v2e.wrong_old_pwd: {$ref: '#/components/examples/v2e.wrong_old_pwd'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [105, 107, 108, 109, 114]
      x-lacewing-examples:
        - id: v2.change_pwd
          section: User Management / Modify Admin User Password
          method: PUT
          path: api/v2/change_pwd/test_user
          request: v2.change_pwd.request
          status: 200
          response: v2.change_pwd
          documented: true
        - id: v2x.change_pwd_2_3
          section: User Management
          method: PUT
          path: api/v2/change_pwd/test_user
          request: v2x.change_pwd_2_3.request
          status: 200
          response: v2x.change_pwd_2_3
          documented: true
        - id: v2e.wrong_old_pwd
          section: Errors
          method: PUT
          path: api/v2/change_pwd/admin
          request: v2e.wrong_old_pwd.request
          status: 200
          response: v2e.wrong_old_pwd
          documented: false

  /configs:
    get:
      operationId: get_configs
      x-required-role: viewer
      tags: [Configuration]
      summary: List the configuration of every node
      description: 'Returns the settings that can be changed at run time, keyed by node name.'
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ConfigsByNodeAnswer'}
              examples:
                v2x.configs: {$ref: '#/components/examples/v2x.configs'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2x.configs
          section: Hot configuration
          method: GET
          path: api/v2/configs
          status: 200
          response: v2x.configs
          documented: true

  '/nodes/{node}/configs':
    get:
      operationId: get_node_configs
      x-required-role: viewer
      tags: [Configuration]
      summary: List the configuration of a node
      description: Returns the settings that can be changed at run time. An unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ConfigListAnswer'}
              examples:
                v2x.node_configs: {$ref: '#/components/examples/v2x.node_configs'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2x.node_configs
          section: Hot configuration
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/configs
          status: 200
          response: v2x.node_configs
          documented: true

  '/configs/{app}':
    put:
      operationId: update_config
      x-required-role: admin
      tags: [Configuration]
      summary: Change a setting on every node
      description: >-
        The change takes effect immediately and persists across restarts. Returns code 102 without a message if the
        application has no such key or the value is invalid.
      parameters: [{$ref: '#/components/parameters/app'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ConfigChange'}
            examples:
              v2x.config_update.request: {$ref: '#/components/examples/v2x.config_update.request'}
              v2e.config_unknown_key.request: {$ref: '#/components/examples/v2e.config_unknown_key.request'}
      responses:
        '200':
          description: 'The result, or error code 102, 107, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2x.config_update: {$ref: '#/components/examples/v2x.config_update'}
                v2e.config_unknown_key: {$ref: '#/components/examples/v2e.config_unknown_key'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108, 109]
      x-lacewing-examples:
        - id: v2x.config_update
          section: Hot configuration
          method: PUT
          path: api/v2/configs/emqttd
          request: v2x.config_update.request
          status: 200
          response: v2x.config_update
          documented: true
        - id: v2e.config_unknown_key
          section: Errors
          method: PUT
          path: api/v2/configs/emqttd
          request: v2e.config_unknown_key.request
          status: 200
          response: v2e.config_unknown_key
          documented: false

  '/nodes/{node}/configs/{app}':
    put:
      operationId: update_node_config
      x-required-role: admin
      tags: [Configuration]
      summary: Change a setting on one node
      description: 'The same as `update_config`, for one node only. An unknown node returns 404 with an empty body.'
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/app'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ConfigChange'}
            examples:
              v2x.node_config_update.request: {$ref: '#/components/examples/v2x.node_config_update.request'}
      responses:
        '200':
          description: 'The result, or error code 102, 107, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2x.node_config_update: {$ref: '#/components/examples/v2x.node_config_update'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 107, 108, 109]
      x-lacewing-examples:
        - id: v2x.node_config_update
          section: Hot configuration
          method: PUT
          path: api/v2/nodes/emq@127.0.0.1/configs/emqttd
          request: v2x.node_config_update.request
          status: 200
          response: v2x.node_config_update
          documented: true

  '/nodes/{node}/plugin_configs/{plugin}':
    get:
      operationId: get_plugin_configs
      x-required-role: viewer
      tags: [Configuration]
      summary: Show the settings of a plugin
      description: >-
        Returns the values as they were written. `required` is true for keys that are set, and false for keys that are
        only known. An unknown plugin returns code 102 with the message `unknown`.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/plugin'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PluginConfigListAnswer'}
              examples:
                v2x.plugin_configs: {$ref: '#/components/examples/v2x.plugin_configs'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2x.plugin_configs
          section: Hot configuration
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/plugin_configs/emq_auth_http
          status: 200
          response: v2x.plugin_configs
          documented: true
    put:
      operationId: update_plugin_configs
      x-required-role: admin
      tags: [Configuration]
      summary: Replace the settings of a plugin
      description: >-
        Replaces all settings of the plugin. An active plugin is restarted before the response is sent. Returns code 102
        for an unknown plugin, an unknown key or an invalid value.
      parameters: [{$ref: '#/components/parameters/node'}, {$ref: '#/components/parameters/plugin'}]
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PluginConfigValues'}
            examples:
              v2x.plugin_configs_update.request:
                $ref: '#/components/examples/v2x.plugin_configs_update.request'
      responses:
        '200':
          description: 'The result, or error code 102, 108, 109.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/EmptyAnswer'}
              examples:
                v2x.plugin_configs_update: {$ref: '#/components/examples/v2x.plugin_configs_update'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
        '503': {$ref: '#/components/responses/NoLeader'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-codes: [102, 108, 109]
      x-lacewing-examples:
        - id: v2x.plugin_configs_update
          section: Hot configuration
          method: PUT
          path: api/v2/nodes/emq@127.0.0.1/plugin_configs/emq_auth_http
          request: v2x.plugin_configs_update.request
          status: 200
          response: v2x.plugin_configs_update
          documented: true

  '/nodes/{node}/alarms':
    get:
      operationId: list_node_alarms
      x-required-role: viewer
      x-health: true
      tags: [Alarms]
      summary: List the alarms of a node
      description: Returns the active alarms. An unknown node returns 404 with an empty body.
      parameters: [{$ref: '#/components/parameters/node'}]
      responses:
        '200':
          description: 'The result, or an error code.'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/AlarmListAnswer'}
              examples:
                v2x.node_alarms: {$ref: '#/components/examples/v2x.node_alarms'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooManyFailures'}
      x-lacewing-listeners: [api, dashboard]
      x-lacewing-examples:
        - id: v2x.node_alarms
          section: Alarms
          method: GET
          path: api/v2/nodes/emq@127.0.0.1/alarms
          status: 200
          response: v2x.node_alarms
          documented: false

components:
  securitySchemes:
    adminUser:
      type: http
      scheme: basic
      description: "An admin user's name and password, on either listener. API keys are not accepted."

  parameters:
    node:
      name: node
      in: path
      required: true
      description: Node name. `@` may be raw or encoded as `%40`.
      schema: {type: string, minLength: 1}
      example: emq@127.0.0.1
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
        MQTT topic filter, percent-decoded once. It may contain raw slashes. `+` remains a plus sign, and `#` must be
        encoded as `%23`.
      schema: {type: string, minLength: 1}
    name:
      name: name
      in: path
      required: true
      description: Plugin name.
      schema: {type: string, minLength: 1}
    plugin:
      name: plugin
      in: path
      required: true
      description: Plugin name.
      schema: {type: string, minLength: 1}
    username:
      name: username
      in: path
      required: true
      description: Name of an admin user.
      schema: {type: string, minLength: 1}
    app:
      name: app
      in: path
      required: true
      description: 'Application that the key belongs to, such as `emqttd`.'
      schema: {type: string, minLength: 1}
    curr_page:
      name: curr_page
      in: query
      description: 'Page number, starting at 1. Lower values mean 1.'
      x-go-name: CurrPage
      schema: {type: integer, default: 1}
    page_size:
      name: page_size
      in: query
      description: Rows per page.
      x-go-name: PageSize
      schema: {type: integer, minimum: 1, default: 20}

  responses:
    Forbidden:
      description: The caller's role does not allow the operation.
      content: {text/plain: {schema: {type: string}}}
    Unauthorized:
      description: Credentials are missing or wrong. The body is empty.
      headers:
        WWW-Authenticate: {description: '`Basic Realm="emqx control center"`.', schema: {type: string}}
    Rejected:
      description: A login token has expired, or the default password was used from another machine.
      content: {text/plain: {schema: {type: string}}}
    NotFound: {description: 'Unknown path, method or node, or invalid paging parameters. The body is empty unless the node is unknown.'}
    TooSlow: {description: The request body did not arrive in time. The body is empty.}
    TooLarge: {description: The request body is larger than 1 MiB. The body is empty.}
    TooManyFailures:
      description: Too many failed logins from this address. The body is empty.
      headers:
        Retry-After:
          description: Seconds to wait before the next attempt.
          schema: {type: integer, minimum: 1}
    NoLeader:
      description: 'The cluster currently has no leader, or a node that may have the client is silent and has not been marked down. The code is 101.'
      headers:
        Retry-After:
          description: Seconds to wait before the next attempt.
          schema: {type: integer, minimum: 1}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Failure'}

  schemas:
    SuccessCode:
      type: integer
      description: 0 means success.
      enum: [0]
      x-enum-varnames: [Success]
    FailureCode:
      type: integer
      description: >-
        Error code: 101 call to a remote node failed, 102 unknown error, 103 wrong username or password, 104 empty
        username or password, 105 user not found, 106 admin cannot be deleted, 107 missing parameter, 108 invalid
        parameter, 109 body is not JSON, 110 plugin already loaded, 111 plugin already unloaded, 112 client offline, 113
        user already exists, 114 wrong old password.
      enum: [101, 102, 103, 104, 105, 106, 107, 108, 109, 110, 111, 112, 113, 114]
      x-enum-varnames:
        - RemoteCallFailed
        - UnknownError
        - WrongCredentials
        - EmptyCredentials
        - NoSuchUser
        - AdminNotDeletable
        - ParameterMissing
        - ParameterType
        - NotJSON
        - PluginLoaded
        - PluginUnloaded
        - ClientOffline
        - UserExists
        - OldPasswordWrong
    Failure:
      type: object
      description: 'A rejected request. The HTTP status is 200, as for success, so check the code.'
      required: [code]
      properties:
        code: {$ref: '#/components/schemas/FailureCode'}
        message: {type: string, description: A human-readable description. Absent for some codes.}
    EmptyList:
      type: array
      description: 'An empty list: success without data, or nothing found.'
      maxItems: 0
      items: {type: string}
    Count: {type: integer, format: int64, description: A non-negative count., minimum: 0}
    Undefined:
      type: string
      description: The placeholder for an absent value.
      enum: [undefined]
      x-enum-varnames: [UndefinedValue]
    Figure:
      description: >-
        A session metric, or the string `undefined` if the server does not track it. Lacewing always sends a number.
      oneOf: [{$ref: '#/components/schemas/Count'}, {$ref: '#/components/schemas/Undefined'}]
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
      description: "The runtime version in EMQ's format, such as `R19/8.3`."
      pattern: '^R[^/]+/.+$'
    Memory:
      type: string
      description: 'A memory size with two decimals and a binary unit, such as `69.19M`.'
      pattern: '^\d+\.\d{2}[KMG]$'
    Load: {type: string, description: Load average with two decimals., pattern: '^\d+\.\d{2}$'}
    RunningStatus: {type: string, enum: [Running], x-enum-varnames: [Running]}
    StoppedStatus: {type: string, enum: [Stopped], x-enum-varnames: [Stopped]}
    ClientID: {type: string, description: MQTT client ID.}
    ClientUsername: {type: string, description: "The client's username, or `undefined` if it has none."}
    TopicName: {type: string, description: MQTT topic name or topic filter.}
    Qos: {type: integer, description: MQTT quality of service., minimum: 0, maximum: 2}
    StoppedNode:
      type: object
      description: A cluster member that is not running.
      required: [name, node_status]
      properties:
        name: {type: string, description: 'Node name, such as `emq@127.0.0.1`.'}
        node_status: {$ref: '#/components/schemas/StoppedStatus'}
    NodeInfo:
      type: object
      description: A running node.
      required: [version, sysdescr, uptime, datetime, otp_release, node_status]
      properties:
        version: {type: string, description: Release that the API is compatible with.}
        sysdescr: {type: string, description: Name and version of the server.}
        uptime: {$ref: '#/components/schemas/Uptime'}
        datetime: {$ref: '#/components/schemas/LocalTime'}
        otp_release: {$ref: '#/components/schemas/OtpRelease'}
        node_status: {$ref: '#/components/schemas/RunningStatus'}
    NamedNodeInfo:
      type: object
      description: 'A running node, with its name.'
      required: [name, version, sysdescr, uptime, datetime, otp_release, node_status]
      properties:
        name: {type: string, description: 'Node name, such as `emq@127.0.0.1`.'}
        version: {type: string, description: Release that the API is compatible with.}
        sysdescr: {type: string, description: Name and version of the server.}
        uptime: {$ref: '#/components/schemas/Uptime'}
        datetime: {$ref: '#/components/schemas/LocalTime'}
        otp_release: {$ref: '#/components/schemas/OtpRelease'}
        node_status: {$ref: '#/components/schemas/RunningStatus'}
    NodeInfoRow:
      oneOf: [{$ref: '#/components/schemas/NamedNodeInfo'}, {$ref: '#/components/schemas/StoppedNode'}]
    NodeFigures:
      type: object
      description: Resource usage of a running node.
      required:
        - name
        - otp_release
        - memory_total
        - memory_used
        - process_available
        - process_used
        - max_fds
        - clients
        - node_status
        - load1
        - load5
        - load15
      properties:
        name: {type: string, description: 'Node name, such as `emq@127.0.0.1`.'}
        otp_release: {$ref: '#/components/schemas/OtpRelease'}
        memory_total: {$ref: '#/components/schemas/Memory'}
        memory_used: {$ref: '#/components/schemas/Memory'}
        process_available: {type: integer, description: Nominal limit on the number of tasks.}
        process_used: {type: integer, description: Number of running tasks (goroutines).}
        max_fds: {type: integer, description: File descriptors that the process may open.}
        clients: {type: integer, minimum: 0, description: Number of connected clients.}
        node_status: {$ref: '#/components/schemas/RunningStatus'}
        load1: {$ref: '#/components/schemas/Load'}
        load5: {$ref: '#/components/schemas/Load'}
        load15: {$ref: '#/components/schemas/Load'}
    NodeFiguresRow:
      oneOf: [{$ref: '#/components/schemas/NodeFigures'}, {$ref: '#/components/schemas/StoppedNode'}]
    ClientRow:
      type: object
      description: A connected client.
      required: [client_id, username, ipaddress, port, clean_sess, proto_ver, keepalive, connected_at]
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        username: {$ref: '#/components/schemas/ClientUsername'}
        ipaddress: {type: string, description: The client's IP address.}
        port: {type: integer, minimum: 0, maximum: 65535, description: The client's port.}
        clean_sess: {type: boolean, description: Whether the client asked for a clean session.}
        proto_ver:
          type: integer
          minimum: 3
          maximum: 5
          description: 'Protocol level: 3 is MQTT 3.1, 4 is 3.1.1, 5 is 5.0.'
        keepalive: {type: integer, minimum: 0, maximum: 65535, description: Keep-alive interval in seconds.}
        connected_at: {$ref: '#/components/schemas/LocalTime'}
    ClientPage:
      type: object
      required: [current_page, page_size, total_num, total_page, objects]
      properties:
        current_page: {type: integer, description: The requested page number.}
        page_size: {type: integer, description: The requested page size.}
        total_num: {type: integer, minimum: 0, description: Total number of rows.}
        total_page: {type: integer, minimum: 0, description: 'Total number of pages, or 0 if there are no rows.'}
        objects: {type: array, items: {$ref: '#/components/schemas/ClientRow'}}
    ClientObjects:
      type: object
      required: [objects]
      properties: {objects: {type: array, items: {$ref: '#/components/schemas/ClientRow'}}}
    SessionRow:
      description: >-
        A session. EMQ has used two sets of field names. Lacewing sends both in one row, and EMQ servers send one of
        them.
      x-go-type: SessionFigures
      allOf:
        - anyOf:
            - {$ref: '#/components/schemas/SessionFigures'}
            - {$ref: '#/components/schemas/SessionSeedFigures'}
            - {$ref: '#/components/schemas/SessionLaterFigures'}
    SessionFigures:
      type: object
      description: A session with both sets of fields.
      required:
        - client_id
        - clean_sess
        - max_inflight
        - inflight_queue
        - message_queue
        - message_dropped
        - awaiting_rel
        - awaiting_ack
        - awaiting_comp
        - subscriptions
        - inflight_len
        - mqueue_len
        - mqueue_dropped
        - awaiting_rel_len
        - deliver_msg
        - enqueue_msg
        - created_at
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        clean_sess: {type: boolean, description: Whether the session ends with the connection.}
        max_inflight: {$ref: '#/components/schemas/Figure'}
        inflight_queue: {$ref: '#/components/schemas/Figure'}
        message_queue: {$ref: '#/components/schemas/Figure'}
        message_dropped: {$ref: '#/components/schemas/Figure'}
        awaiting_rel: {$ref: '#/components/schemas/Figure'}
        awaiting_ack: {$ref: '#/components/schemas/Figure'}
        awaiting_comp: {$ref: '#/components/schemas/Figure'}
        subscriptions: {$ref: '#/components/schemas/Count'}
        inflight_len: {$ref: '#/components/schemas/Count'}
        mqueue_len: {$ref: '#/components/schemas/Count'}
        mqueue_dropped: {$ref: '#/components/schemas/Count'}
        awaiting_rel_len: {$ref: '#/components/schemas/Count'}
        deliver_msg: {$ref: '#/components/schemas/Count'}
        enqueue_msg: {$ref: '#/components/schemas/Count'}
        created_at: {$ref: '#/components/schemas/LocalTime'}
    SessionSeedFigures:
      type: object
      description: A session with the fields in the original EMQ documentation.
      required:
        - client_id
        - clean_sess
        - max_inflight
        - inflight_queue
        - message_queue
        - message_dropped
        - awaiting_rel
        - awaiting_ack
        - awaiting_comp
        - created_at
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        clean_sess: {type: boolean, description: Whether the session ends with the connection.}
        max_inflight: {$ref: '#/components/schemas/Figure'}
        inflight_queue: {$ref: '#/components/schemas/Figure'}
        message_queue: {$ref: '#/components/schemas/Figure'}
        message_dropped: {$ref: '#/components/schemas/Figure'}
        awaiting_rel: {$ref: '#/components/schemas/Figure'}
        awaiting_ack: {$ref: '#/components/schemas/Figure'}
        awaiting_comp: {$ref: '#/components/schemas/Figure'}
        created_at: {$ref: '#/components/schemas/LocalTime'}
    SessionLaterFigures:
      type: object
      description: A session with the fields of release 2.3.
      required:
        - client_id
        - clean_sess
        - subscriptions
        - max_inflight
        - inflight_len
        - mqueue_len
        - mqueue_dropped
        - awaiting_rel_len
        - deliver_msg
        - enqueue_msg
        - created_at
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        clean_sess: {type: boolean, description: Whether the session ends with the connection.}
        subscriptions: {$ref: '#/components/schemas/Count'}
        max_inflight: {$ref: '#/components/schemas/Count'}
        inflight_len: {$ref: '#/components/schemas/Count'}
        mqueue_len: {$ref: '#/components/schemas/Count'}
        mqueue_dropped: {$ref: '#/components/schemas/Count'}
        awaiting_rel_len: {$ref: '#/components/schemas/Count'}
        deliver_msg: {$ref: '#/components/schemas/Count'}
        enqueue_msg: {$ref: '#/components/schemas/Count'}
        created_at: {$ref: '#/components/schemas/LocalTime'}
    SessionPage:
      type: object
      required: [current_page, page_size, total_num, total_page, objects]
      properties:
        current_page: {type: integer, description: The requested page number.}
        page_size: {type: integer, description: The requested page size.}
        total_num: {type: integer, minimum: 0, description: Total number of rows.}
        total_page: {type: integer, minimum: 0, description: 'Total number of pages, or 0 if there are no rows.'}
        objects: {type: array, items: {$ref: '#/components/schemas/SessionRow'}}
    SessionObjects:
      type: object
      required: [objects]
      properties: {objects: {type: array, items: {$ref: '#/components/schemas/SessionRow'}}}
    SubscriptionRow:
      type: object
      required: [client_id, topic, qos]
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        topic: {$ref: '#/components/schemas/TopicName'}
        qos: {$ref: '#/components/schemas/Qos'}
    SubscriptionPage:
      type: object
      required: [current_page, page_size, total_num, total_page, objects]
      properties:
        current_page: {type: integer, description: The requested page number.}
        page_size: {type: integer, description: The requested page size.}
        total_num: {type: integer, minimum: 0, description: Total number of rows.}
        total_page: {type: integer, minimum: 0, description: 'Total number of pages, or 0 if there are no rows.'}
        objects: {type: array, items: {$ref: '#/components/schemas/SubscriptionRow'}}
    SubscriptionObjects:
      type: object
      required: [objects]
      properties: {objects: {type: array, items: {$ref: '#/components/schemas/SubscriptionRow'}}}
    RouteRow:
      type: object
      required: [topic, node]
      properties:
        topic: {$ref: '#/components/schemas/TopicName'}
        node: {type: string, description: Node that has subscribers.}
    RoutePage:
      type: object
      required: [current_page, page_size, total_num, total_page, objects]
      properties:
        current_page: {type: integer, description: The requested page number.}
        page_size: {type: integer, description: The requested page size.}
        total_num: {type: integer, minimum: 0, description: Total number of rows.}
        total_page: {type: integer, minimum: 0, description: 'Total number of pages, or 0 if there are no rows.'}
        objects: {type: array, items: {$ref: '#/components/schemas/RouteRow'}}
    RouteObjects:
      type: object
      required: [objects]
      properties: {objects: {type: array, items: {$ref: '#/components/schemas/RouteRow'}}}
    PluginRow:
      type: object
      required: [name, version, description, active]
      properties:
        name: {type: string, description: 'Name with the prefix `emq_`.'}
        version: {type: string}
        description: {type: string, description: "The plugin's description, followed in parentheses by any unavailable dependencies, such as its database."}
        active: {type: boolean, description: Whether the plugin is running.}
    ShutdownReasons:
      type: object
      description: 'Connections closed, by reason.'
      additionalProperties: {$ref: '#/components/schemas/Count'}
    ShutdownCount:
      description: 'An empty list until a connection has been closed, and then an object of counts by reason.'
      oneOf: [{$ref: '#/components/schemas/EmptyList'}, {$ref: '#/components/schemas/ShutdownReasons'}]
    ListenerRow:
      type: object
      required: [protocol, listen, acceptors, max_clients, current_clients, shutdown_count]
      properties:
        protocol:
          type: string
          description: '`mqtt:tcp`, `mqtt:ssl`, `mqtt:ws`, `mqtt:wss`, `mqtt:api` or `dashboard:http`.'
        listen:
          type: string
          description: >-
            The port alone, such as `1883`, if the listener is configured with only a port. Otherwise the address and
            port, such as `0.0.0.0:1883`.
        acceptors: {type: integer}
        max_clients: {type: integer, description: Maximum number of connections.}
        current_clients: {type: integer, minimum: 0, description: Current number of connections.}
        shutdown_count: {$ref: '#/components/schemas/ShutdownCount'}
    ListenersByNode:
      type: object
      description: 'Listeners, keyed by node name.'
      additionalProperties: {type: array, items: {$ref: '#/components/schemas/ListenerRow'}}
    ListenersByNodeList:
      type: array
      description: 'The format of release 2.3.11: a list that contains the object.'
      minItems: 1
      maxItems: 1
      items: {$ref: '#/components/schemas/ListenersByNode'}
    ListenersAggregate:
      oneOf:
        - {$ref: '#/components/schemas/ListenersByNode'}
        - {$ref: '#/components/schemas/ListenersByNodeList'}
    Metrics:
      description: The 38 counters of a node. Every name is always present.
      type: object
      x-go-type: 'map[string]int64'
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
        - packets/disconnect
        - messages/received
        - messages/sent
        - messages/qos0/received
        - messages/qos0/sent
        - messages/qos1/received
        - messages/qos1/sent
        - messages/qos2/received
        - messages/qos2/sent
        - messages/qos2/dropped
        - messages/retained
        - messages/dropped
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
        packets/disconnect:
          type: integer
          format: int64
          minimum: 0
          description: DISCONNECT packets received.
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
    MetricsByNode:
      type: object
      description: 'Metrics, keyed by node name.'
      additionalProperties: {$ref: '#/components/schemas/Metrics'}
    MetricsByNodeList:
      type: array
      description: 'The format of release 2.3.11: a list that contains the object.'
      minItems: 1
      maxItems: 1
      items: {$ref: '#/components/schemas/MetricsByNode'}
    MetricsAggregate:
      oneOf: [{$ref: '#/components/schemas/MetricsByNode'}, {$ref: '#/components/schemas/MetricsByNodeList'}]
    Stats:
      description: The 14 gauges of a node. Every name is always present.
      type: object
      x-go-type: 'map[string]int64'
      required:
        - clients/count
        - clients/max
        - sessions/count
        - sessions/max
        - topics/count
        - topics/max
        - subscribers/count
        - subscribers/max
        - subscriptions/count
        - subscriptions/max
        - routes/count
        - routes/max
        - retained/count
        - retained/max
      properties:
        clients/count: {type: integer, format: int64, minimum: 0, description: 'Connected clients, current count.'}
        clients/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Connected clients, high-water mark.'
        sessions/count: {type: integer, format: int64, minimum: 0, description: 'Sessions, current count.'}
        sessions/max: {type: integer, format: int64, minimum: 0, description: 'Sessions, high-water mark.'}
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
        routes/count: {type: integer, format: int64, minimum: 0, description: 'Routes, current count.'}
        routes/max: {type: integer, format: int64, minimum: 0, description: 'Routes, high-water mark.'}
        retained/count: {type: integer, format: int64, minimum: 0, description: 'Retained messages, current count.'}
        retained/max:
          type: integer
          format: int64
          minimum: 0
          description: 'Retained messages, high-water mark.'
    StatsByNode:
      type: object
      description: 'Statistics, keyed by node name.'
      additionalProperties: {$ref: '#/components/schemas/Stats'}
    StatsByNodeList:
      type: array
      description: 'The format of release 2.3.11: a list that contains the object.'
      minItems: 1
      maxItems: 1
      items: {$ref: '#/components/schemas/StatsByNode'}
    StatsAggregate:
      oneOf: [{$ref: '#/components/schemas/StatsByNode'}, {$ref: '#/components/schemas/StatsByNodeList'}]
    UserRow:
      type: object
      required: [username, tags]
      properties:
        username: {type: string}
        tags: {type: string, description: 'Free text, such as `administrator`.'}
    UserOrNothing: {oneOf: [{$ref: '#/components/schemas/UserRow'}, {$ref: '#/components/schemas/EmptyList'}]}
    ConfigEntry:
      type: object
      description: A setting that can be changed at run time.
      required: [key, value, datatpye, app]
      properties:
        key: {type: string}
        value: {type: string, description: 'The normalized value, with sizes in bytes and durations in milliseconds.'}
        datatpye: {type: string, description: 'Type of the value. The field name is misspelled, as in EMQ.'}
        app: {type: string, description: 'Application that the key belongs to, such as `emqttd`.'}
    ConfigsByNode:
      type: object
      description: 'Settings, keyed by node name.'
      additionalProperties: {type: array, items: {$ref: '#/components/schemas/ConfigEntry'}}
    PluginConfigEntry:
      type: object
      required: [key, value, desc, required]
      properties:
        key: {type: string}
        value: {type: string, description: The value as it was written.}
        desc: {type: string}
        required: {type: boolean, description: Whether the key is set in the configuration.}
    AlarmRow:
      type: object
      required: [id, severity, title, summary, occurred_at]
      properties:
        id: {type: string}
        severity: {type: string, enum: [warning, error, critical]}
        title: {type: string}
        summary: {type: string}
        occurred_at: {$ref: '#/components/schemas/LocalTime'}
    AclTopic: {type: object, required: [topic], properties: {topic: {$ref: '#/components/schemas/TopicName'}}}
    PublishBody:
      type: object
      required: [topic]
      properties:
        topic: {$ref: '#/components/schemas/TopicName'}
        payload: {type: string, default: '', description: 'The message payload, used verbatim.'}
        qos: {type: integer, minimum: 0, maximum: 2, default: 0}
        retain: {type: boolean, default: false}
        client_id: {type: string, default: http, description: A label for the sender.}
    SubscribeBody:
      type: object
      required: [client_id, topic]
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        topic: {$ref: '#/components/schemas/TopicName'}
        qos: {type: integer, minimum: 0, maximum: 2, default: 0}
    UnsubscribeBody:
      type: object
      required: [client_id, topic]
      properties:
        client_id: {$ref: '#/components/schemas/ClientID'}
        topic: {$ref: '#/components/schemas/TopicName'}
    PluginSwitch:
      type: object
      required: [active]
      properties: {active: {type: boolean, description: 'true starts the plugin, false stops it.'}}
    Role:
      type: string
      description: >-
        What an admin user or API key may do. This is a Lacewing extension. Without it, a new user or key is an admin,
        and an existing one keeps its role.
      enum: [viewer, publisher, provisioner, operator, admin]
      x-enum-varnames: [RoleViewer, RolePublisher, RoleProvisioner, RoleOperator, RoleAdmin]
    NewUser:
      type: object
      required: [username, password, tags]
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
    NodeInfoListAnswer:
      x-go-type: NodeInfoListSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/NodeInfoListSuccess'}, {$ref: '#/components/schemas/Failure'}]
    NodeInfoListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/NodeInfoRow'}}
    NodeInfoOneAnswer:
      x-go-type: NodeInfoOneSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/NodeInfoOneSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    NodeInfoOneSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/NodeInfo'}
    NodeFiguresListAnswer:
      x-go-type: NodeFiguresListSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/NodeFiguresListSuccess'}, {$ref: '#/components/schemas/Failure'}]
    NodeFiguresListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/NodeFiguresRow'}}
    NodeFiguresOneAnswer:
      x-go-type: NodeFiguresOneSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/NodeFiguresOneSuccess'}, {$ref: '#/components/schemas/Failure'}]
    NodeFiguresOneSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/NodeFigures'}
    ClientPageAnswer:
      x-go-type: ClientPageSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/ClientPageSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    ClientPageSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/ClientPage'}
    ClientObjectsAnswer:
      x-go-type: ClientObjectsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ClientObjectsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ClientObjectsSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/ClientObjects'}
    EmptyAnswer:
      x-go-type: EmptySuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/EmptySuccess'}, {$ref: '#/components/schemas/Failure'}]}
    EmptySuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/EmptyList'}
    SessionPageAnswer:
      x-go-type: SessionPageSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/SessionPageSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    SessionPageSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/SessionPage'}
    SessionObjectsAnswer:
      x-go-type: SessionObjectsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/SessionObjectsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    SessionObjectsSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/SessionObjects'}
    SubscriptionPageAnswer:
      x-go-type: SubscriptionPageSuccess
      allOf:
        - oneOf:
            - {$ref: '#/components/schemas/SubscriptionPageSuccess'}
            - {$ref: '#/components/schemas/Failure'}
    SubscriptionPageSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/SubscriptionPage'}
    SubscriptionObjectsAnswer:
      x-go-type: SubscriptionObjectsSuccess
      allOf:
        - oneOf:
            - {$ref: '#/components/schemas/SubscriptionObjectsSuccess'}
            - {$ref: '#/components/schemas/Failure'}
    SubscriptionObjectsSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/SubscriptionObjects'}
    RoutePageAnswer:
      x-go-type: RoutePageSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/RoutePageSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    RoutePageSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/RoutePage'}
    RouteObjectsAnswer:
      x-go-type: RouteObjectsSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/RouteObjectsSuccess'}, {$ref: '#/components/schemas/Failure'}]
    RouteObjectsSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/RouteObjects'}
    PluginListAnswer:
      x-go-type: PluginListSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/PluginListSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    PluginListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/PluginRow'}}
    ListenersByNodeAnswer:
      x-go-type: ListenersByNodeSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListenersByNodeSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListenersByNodeSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/ListenersAggregate'}
    ListenerListAnswer:
      x-go-type: ListenerListSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ListenerListSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ListenerListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/ListenerRow'}}
    MetricsByNodeAnswer:
      x-go-type: MetricsByNodeSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/MetricsByNodeSuccess'}, {$ref: '#/components/schemas/Failure'}]
    MetricsByNodeSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/MetricsAggregate'}
    MetricsAnswer:
      x-go-type: MetricsSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/MetricsSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    MetricsSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/Metrics'}
    StatsByNodeAnswer:
      x-go-type: StatsByNodeSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/StatsByNodeSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    StatsByNodeSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/StatsAggregate'}
    StatsAnswer:
      x-go-type: StatsSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/StatsSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    StatsSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/Stats'}
    UserListAnswer:
      x-go-type: UserListSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/UserListSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    UserListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/UserRow'}}
    UserAnswer:
      x-go-type: UserSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/UserSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    UserSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/UserOrNothing'}
    ConfigsByNodeAnswer:
      x-go-type: ConfigsByNodeSuccess
      allOf:
        - oneOf: [{$ref: '#/components/schemas/ConfigsByNodeSuccess'}, {$ref: '#/components/schemas/Failure'}]
    ConfigsByNodeSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {$ref: '#/components/schemas/ConfigsByNode'}
    ConfigListAnswer:
      x-go-type: ConfigListSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/ConfigListSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    ConfigListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/ConfigEntry'}}
    PluginConfigListAnswer:
      x-go-type: PluginConfigListSuccess
      allOf:
        - oneOf:
            - {$ref: '#/components/schemas/PluginConfigListSuccess'}
            - {$ref: '#/components/schemas/Failure'}
    PluginConfigListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/PluginConfigEntry'}}
    AlarmListAnswer:
      x-go-type: AlarmListSuccess
      allOf:
        - {oneOf: [{$ref: '#/components/schemas/AlarmListSuccess'}, {$ref: '#/components/schemas/Failure'}]}
    AlarmListSuccess:
      type: object
      required: [code, result]
      properties:
        code: {$ref: '#/components/schemas/SuccessCode'}
        result: {type: array, items: {$ref: '#/components/schemas/AlarmRow'}}

  examples:
    v2.management_nodes:
      summary: Nodes / List all Nodes in the Cluster
      value:
        code: 0
        result:
          - name: emq@127.0.0.1
            version: '2.1.1'
            sysdescr: EMQ
            uptime: '1 hours, 17 minutes, 1 seconds'
            datetime: '2017-04-14 14:11:38'
            otp_release: R19/8.3
            node_status: Running
    v2.management_node:
      summary: "Nodes / Retrieve a Node's Info"
      value:
        code: 0
        result:
          version: '2.1.1'
          sysdescr: EMQ X
          uptime: '1 hours, 17 minutes, 18 seconds'
          datetime: '2017-04-14 14:11:55'
          otp_release: R19/8.3
          node_status: Running
    v2.monitoring_nodes:
      summary: "Nodes / List all Nodes'statistics in the Cluster"
      value:
        code: 0
        result:
          - name: emq@127.0.0.1
            otp_release: R19/8.3
            memory_total: '69.19M'
            memory_used: '49.28M'
            process_available: 262144
            process_used: 303
            max_fds: 256
            clients: 1
            node_status: Running
            load1: '1.93'
            load5: '1.93'
            load15: '1.89'
    v2.monitoring_node:
      summary: "Nodes / Retrieve a node's statistics"
      value:
        code: 0
        result:
          name: emq@127.0.0.1
          otp_release: R19/8.3
          memory_total: '69.19M'
          memory_used: '49.24M'
          process_available: 262144
          process_used: 303
          max_fds: 256
          clients: 1
          node_status: Running
          load1: '2.21'
          load5: '2.00'
          load15: '1.92'
    v2.node_clients:
      summary: Clients / List all Clients on a Node
      value:
        code: 0
        result:
          current_page: 1
          page_size: 20
          total_num: 1
          total_page: 1
          objects:
            - client_id: C_1492145414740
              username: undefined
              ipaddress: '127.0.0.1'
              port: 49639
              clean_sess: true
              proto_ver: 4
              keepalive: 60
              connected_at: '2017-04-14 12:50:15'
    v2.node_client:
      summary: Clients / Retrieve a Client on a Node
      value:
        code: 0
        result:
          objects:
            - client_id: C_1492145414740
              username: undefined
              ipaddress: '127.0.0.1'
              port: 50953
              clean_sess: true
              proto_ver: 4
              keepalive: 60
              connected_at: '2017-04-14 13:35:15'
    v2.client:
      summary: Clients / Retrieve a Client in the Cluster
      value:
        code: 0
        result:
          objects:
            - client_id: C_1492145414740
              username: undefined
              ipaddress: '127.0.0.1'
              port: 50953
              clean_sess: true
              proto_ver: 4
              keepalive: 60
              connected_at: '2017-04-14 13:35:15'
    v2.client_kick:
      summary: Clients / Disconnect a Specified Client in the Cluster
      value: {code: 0, result: []}
    v2.client_clean_acl_cache.request:
      summary: Clients / Clear the ACL of a Specified Client in the Cluster
      value: {topic: test}
    v2.client_clean_acl_cache:
      summary: Clients / Clear the ACL of a Specified Client in the Cluster
      value: {code: 0, result: []}
    v2.node_sessions:
      summary: Sessions / List all Sessions on a Node
      value:
        code: 0
        result:
          current_page: 1
          page_size: 20
          total_num: 1
          total_page: 1
          objects:
            - client_id: C_1492145414740
              clean_sess: true
              max_inflight: undefined
              inflight_queue: undefined
              message_queue: undefined
              message_dropped: undefined
              awaiting_rel: undefined
              awaiting_ack: undefined
              awaiting_comp: undefined
              created_at: '2017-04-14 13:35:15'
    v2.node_session:
      summary: Sessions / Retrieve a Session on a Node
      value:
        code: 0
        result:
          objects:
            - client_id: C_1492145414740
              clean_sess: true
              max_inflight: undefined
              inflight_queue: undefined
              message_queue: undefined
              message_dropped: undefined
              awaiting_rel: undefined
              awaiting_ack: undefined
              awaiting_comp: undefined
              created_at: '2017-04-14 13:35:15'
    v2.session:
      summary: Sessions / Retrieve a Session in the Cluster
      value:
        code: 0
        result:
          objects:
            - client_id: C_1492145414740
              clean_sess: true
              max_inflight: undefined
              inflight_queue: undefined
              message_queue: undefined
              message_dropped: undefined
              awaiting_rel: undefined
              awaiting_ack: undefined
              awaiting_comp: undefined
              created_at: '2017-04-14 13:35:15'
    v2.node_subscriptions:
      summary: Subscriptions / List all Subscriptions of a Node
      value:
        code: 0
        result:
          current_page: 1
          page_size: 20
          total_num: 1
          total_page: 1
          objects: [{client_id: C_1492145414740, topic: $client/C_1492145414740, qos: 1}]
    v2.subscriptions:
      summary: Subscriptions / List Subscriptions of a Client
      value:
        code: 0
        result: {objects: [{client_id: C_1492145414740, topic: $client/C_1492145414740, qos: 1}]}
    v2.mqtt_subscribe.request:
      summary: Subscriptions / Create a Subscription
      value: {topic: test, qos: 1, client_id: C_1492145414740}
    v2.mqtt_subscribe: {summary: Subscriptions / Create a Subscription, value: {code: 0, result: []}}
    v2.routes:
      summary: Routes / List all Routes in the Cluster
      value:
        code: 0
        result:
          current_page: 1
          page_size: 20
          total_num: 1
          total_page: 1
          objects: [{topic: $client/C_1492145414740, node: emq@127.0.0.1}]
    v2.route:
      summary: Routes / Retrieve a Route in the Cluster
      value:
        code: 0
        result: {objects: [{topic: topic, node: emq@127.0.0.1}]}
    v2.node_plugins:
      summary: Plugins / List all Plugins of a Node
      value:
        code: 0
        result:
          - name: emq_auth_clientid
            version: '2.3'
            description: Authentication with ClientId/Password
            active: false
          - name: emq_auth_http
            version: '2.3'
            description: Authentication/ACL with HTTP API
            active: false
          - {name: emq_auth_jwt, version: '2.3', description: Authentication with jwt, active: false}
          - {name: emq_auth_ldap, version: '2.3', description: Authentication/ACL with LDAP, active: false}
          - name: emq_auth_mongo
            version: '2.3'
            description: Authentication/ACL with MongoDB
            active: false
          - {name: emq_auth_mysql, version: '2.3', description: Authentication/ACL with MySQL, active: false}
          - name: emq_auth_pgsql
            version: '2.3'
            description: Authentication/ACL with PostgreSQL
            active: false
          - {name: emq_auth_redis, version: '2.3', description: Authentication/ACL with Redis, active: false}
          - name: emq_auth_username
            version: '2.3'
            description: Authentication with Username/Password
            active: false
          - {name: emq_coap, version: '2.3', description: CoAP Gateway, active: false}
          - {name: emq_dashboard, version: '2.3', description: EMQ Web Dashboard, active: true}
          - {name: emq_lua_hook, version: '2.3', description: EMQ hooks in lua, active: false}
          - {name: emq_lwm2m, version: '0.1', description: LWM2M Gateway, active: false}
          - {name: emq_modules, version: '2.3', description: EMQ Modules, active: true}
          - {name: emq_plugin_template, version: '2.3', description: EMQ Plugin Template, active: false}
          - {name: emq_recon, version: '2.3', description: Recon Plugin, active: true}
          - {name: emq_reloader, version: '2.3', description: Reloader Plugin, active: false}
          - {name: emq_retainer, version: '2.3', description: EMQ Retainer, active: true}
          - {name: emq_sn, version: '2.3', description: MQTT-SN Gateway, active: false}
          - {name: emq_stomp, version: '2.3', description: Stomp Protocol Plugin, active: false}
          - {name: emq_web_hook, version: '2.3', description: EMQ Webhook Plugin, active: false}
    v2.node_plugin_switch.request: {summary: Plugins / Start/Stop a Plugin, value: {active: true}}
    v2.node_plugin_switch: {summary: Plugins / Start/Stop a Plugin, value: {code: 0, result: []}}
    v2.monitoring_listeners:
      summary: Plugins / List all Listeners
      value:
        code: 0
        result:
          emq@127.0.0.1:
            - protocol: 'dashboard:http'
              listen: '18083'
              acceptors: 2
              max_clients: 512
              current_clients: 0
              shutdown_count: []
            - protocol: 'mqtt:tcp'
              listen: '127.0.0.1:11883'
              acceptors: 16
              max_clients: 102400
              current_clients: 0
              shutdown_count: []
            - protocol: 'mqtt:tcp'
              listen: '0.0.0.0:1883'
              acceptors: 16
              max_clients: 102400
              current_clients: 0
              shutdown_count: []
            - protocol: 'mqtt:ws'
              listen: '8083'
              acceptors: 4
              max_clients: 64
              current_clients: 0
              shutdown_count: []
            - protocol: 'mqtt:ssl'
              listen: '8883'
              acceptors: 16
              max_clients: 1024
              current_clients: 0
              shutdown_count: []
            - protocol: 'mqtt:wss'
              listen: '8084'
              acceptors: 4
              max_clients: 64
              current_clients: 0
              shutdown_count: []
            - protocol: 'mqtt:api'
              listen: '127.0.0.1:8080'
              acceptors: 4
              max_clients: 64
              current_clients: 1
              shutdown_count: []
    v2.monitoring_node_listeners:
      summary: Plugins / List listeners of a Node
      value:
        code: 0
        result:
          - protocol: 'mqtt:api'
            listen: '127.0.0.1:8080'
            acceptors: 4
            max_clients: 64
            current_clients: 1
            shutdown_count: []
          - protocol: 'mqtt:wss'
            listen: '8084'
            acceptors: 4
            max_clients: 64
            current_clients: 0
            shutdown_count: []
          - protocol: 'mqtt:ssl'
            listen: '8883'
            acceptors: 16
            max_clients: 1024
            current_clients: 0
            shutdown_count: []
          - protocol: 'mqtt:ws'
            listen: '8083'
            acceptors: 4
            max_clients: 64
            current_clients: 0
            shutdown_count: []
          - protocol: 'mqtt:tcp'
            listen: '0.0.0.0:1883'
            acceptors: 16
            max_clients: 102400
            current_clients: 0
            shutdown_count: []
          - protocol: 'mqtt:tcp'
            listen: '127.0.0.1:11883'
            acceptors: 16
            max_clients: 102400
            current_clients: 0
            shutdown_count: []
          - protocol: 'dashboard:http'
            listen: '18083'
            acceptors: 2
            max_clients: 512
            current_clients: 0
            shutdown_count: []
    v2.mqtt_publish.request:
      summary: Messages / Publish MQTT Message
      value: {topic: test, payload: hello, qos: 1, retain: false, client_id: C_1492145414740}
    v2.mqtt_publish: {summary: Messages / Publish MQTT Message, value: {code: 0, result: []}}
    v2.monitoring_metrics:
      summary: Metrics / Get Metrics of all Nodes
      value:
        code: 0
        result:
          emq@127.0.0.1:
            packets/disconnect: 0
            messages/dropped: 0
            messages/qos2/received: 0
            packets/suback: 0
            packets/pubcomp/received: 0
            packets/unsuback: 0
            packets/pingresp: 0
            packets/puback/missed: 0
            packets/pingreq: 0
            messages/retained: 3
            packets/sent: 0
            messages/qos2/dropped: 0
            packets/unsubscribe: 0
            packets/pubrec/missed: 0
            packets/connack: 0
            messages/received: 0
            packets/pubrec/sent: 0
            packets/publish/received: 0
            packets/pubcomp/sent: 0
            bytes/received: 0
            packets/connect: 0
            packets/puback/received: 0
            messages/sent: 0
            packets/publish/sent: 0
            bytes/sent: 0
            packets/pubrel/missed: 0
            packets/puback/sent: 0
            messages/qos0/received: 0
            packets/subscribe: 0
            packets/pubrel/sent: 0
            messages/qos2/sent: 0
            packets/received: 0
            packets/pubrel/received: 0
            messages/qos1/received: 0
            messages/qos1/sent: 0
            packets/pubrec/received: 0
            packets/pubcomp/missed: 0
            messages/qos0/sent: 0
    v2.monitoring_node_metrics:
      summary: Metrics / Get Metrics of a Node
      value:
        code: 0
        result:
          packets/disconnect: 0
          messages/dropped: 0
          messages/qos2/received: 0
          packets/suback: 0
          packets/pubcomp/received: 0
          packets/unsuback: 0
          packets/pingresp: 0
          packets/puback/missed: 0
          packets/pingreq: 0
          messages/retained: 3
          packets/sent: 0
          messages/qos2/dropped: 0
          packets/unsubscribe: 0
          packets/pubrec/missed: 0
          packets/connack: 0
          messages/received: 0
          packets/pubrec/sent: 0
          packets/publish/received: 0
          packets/pubcomp/sent: 0
          bytes/received: 0
          packets/connect: 0
          packets/puback/received: 0
          messages/sent: 0
          packets/publish/sent: 0
          bytes/sent: 0
          packets/pubrel/missed: 0
          packets/puback/sent: 0
          messages/qos0/received: 0
          packets/subscribe: 0
          packets/pubrel/sent: 0
          messages/qos2/sent: 0
          packets/received: 0
          packets/pubrel/received: 0
          messages/qos1/received: 0
          messages/qos1/sent: 0
          packets/pubrec/received: 0
          packets/pubcomp/missed: 0
          messages/qos0/sent: 0
    v2.monitoring_stats:
      summary: Statistics / Get Statistics of all Nodes
      value:
        code: 0
        result:
          emq@127.0.0.1:
            clients/count: 0
            clients/max: 0
            retained/count: 0
            retained/max: 0
            routes/count: 0
            routes/max: 0
            sessions/count: 0
            sessions/max: 0
            subscribers/count: 0
            subscribers/max: 0
            subscriptions/count: 0
            subscriptions/max: 0
            topics/count: 0
            topics/max: 0
    v2.monitoring_node_stats:
      summary: Statistics / Get Statistics of a Node
      value:
        code: 0
        result:
          clients/count: 0
          clients/max: 0
          retained/count: 0
          retained/max: 0
          routes/count: 0
          routes/max: 0
          sessions/count: 0
          sessions/max: 0
          subscribers/count: 0
          subscribers/max: 0
          subscriptions/count: 0
          subscriptions/max: 0
          topics/count: 0
          topics/max: 0
    v2.users:
      summary: User Management / Retrieve Admin User List
      value: {code: 0, result: [{username: admin, tags: administrator}]}
    v2.users_create.request:
      summary: User Management / Add Admin User
      value: {username: test_user, password: password, tags: user}
    v2.users_create: {summary: User Management / Add Admin User, value: {code: 0, result: []}}
    v2.user_update.request: {summary: User Management / Modify Admin User Information, value: {tags: admin}}
    v2.user_update: {summary: User Management / Modify Admin User Information, value: {code: 0, result: []}}
    v2.user_delete: {summary: User Management / Delete Admin User, value: {code: 0, result: []}}
    v2.auth.request:
      summary: User Management / Authenticate Admin User
      value: {username: test_user, password: password}
    v2.auth: {summary: User Management / Authenticate Admin User, value: {code: 0, result: []}}
    v2.change_pwd.request:
      summary: User Management / Modify Admin User Password
      value: {password: newpassword, oldpassword: password}
    v2.change_pwd: {summary: User Management / Modify Admin User Password, value: {code: 0, result: []}}
    v2x.node_alarms:
      summary: Alarms
      value:
        code: 0
        result:
          - id: queue_high_watermark.C_1492145414740
            severity: warning
            title: Queue C_1492145414740 high-water mark
            summary: queue len 601 > high_watermark 600
            occurred_at: '2017-04-14 13:35:15'
    v2x.node_client_subscriptions:
      summary: Subscriptions
      value:
        code: 0
        result: {objects: [{client_id: mqttjs_722b4d845f, topic: /World, qos: 0}]}
    v2x.mqtt_unsubscribe.request:
      summary: Publish/Subscribe
      value: {topic: /World, client_id: mqttjs_722b4d845f}
    v2x.mqtt_unsubscribe: {summary: Publish/Subscribe, value: {code: 0, result: []}}
    v2x.route_slash:
      summary: Routes
      value:
        code: 0
        result: {objects: [{topic: /World, node: emq@127.0.0.1}]}
    v2x.session_2_3:
      summary: Sessions
      value:
        code: 0
        result:
          objects:
            - client_id: mqttjs_722b4d845f
              clean_sess: true
              subscriptions: 0
              max_inflight: 32
              inflight_len: 0
              mqueue_len: 0
              mqueue_dropped: 0
              awaiting_rel_len: 0
              deliver_msg: 0
              enqueue_msg: 0
              created_at: '2018-06-29 10:05:13'
    v2x.configs:
      summary: Hot configuration
      value:
        code: 0
        result:
          emq@127.0.0.1:
            - {key: log.console.level, value: warning, datatpye: enum, app: emqttd}
            - {key: mqtt.acl_file, value: etc/acl.conf, datatpye: string, app: emqttd}
            - {key: mqtt.acl_nomatch, value: allow, datatpye: enum, app: emqttd}
            - {key: mqtt.allow_anonymous, value: 'true', datatpye: enum, app: emqttd}
            - {key: mqtt.broker.sys_interval, value: '60', datatpye: integer, app: emqttd}
            - {key: mqtt.cache_acl, value: 'true', datatpye: enum, app: emqttd}
    v2x.node_configs:
      summary: Hot configuration
      value:
        code: 0
        result:
          - {key: log.console.level, value: warning, datatpye: enum, app: emqttd}
          - {key: mqtt.acl_file, value: etc/acl.conf, datatpye: string, app: emqttd}
          - {key: mqtt.acl_nomatch, value: allow, datatpye: enum, app: emqttd}
          - {key: mqtt.allow_anonymous, value: 'true', datatpye: enum, app: emqttd}
          - {key: mqtt.broker.sys_interval, value: '60', datatpye: integer, app: emqttd}
          - {key: mqtt.cache_acl, value: 'true', datatpye: enum, app: emqttd}
    v2x.config_update.request: {summary: Hot configuration, value: {key: mqtt.allow_anonymous, value: 'false'}}
    v2x.config_update: {summary: Hot configuration, value: {code: 0, result: []}}
    v2x.node_config_update.request:
      summary: Hot configuration
      value: {key: mqtt.allow_anonymous, value: 'false'}
    v2x.node_config_update: {summary: Hot configuration, value: {code: 0, result: []}}
    v2x.plugin_configs:
      summary: Hot configuration
      value:
        code: 0
        result:
          - {key: auth.http.auth_req, value: 'http://127.0.0.1:8080/mqtt/auth', desc: '', required: true}
          - {key: auth.http.auth_req.method, value: post, desc: '', required: true}
          - key: auth.http.auth_req.params
            value: 'clientid=%c,username=%u,password=%P'
            desc: ''
            required: true
          - key: auth.http.super_req
            value: 'http://127.0.0.1:8080/mqtt/superuser'
            desc: ''
            required: true
          - {key: auth.http.super_req.method, value: post, desc: '', required: true}
          - {key: auth.http.super_req.params, value: 'clientid=%c,username=%u', desc: '', required: true}
          - {key: auth.http.acl_req, value: 'http://127.0.0.1:8080/mqtt/acl', desc: '', required: true}
          - {key: auth.http.acl_req.method, value: get, desc: '', required: true}
          - key: auth.http.acl_req.params
            value: 'access=%A,username=%u,clientid=%c,ipaddr=%a,topic=%t'
            desc: ''
            required: true
    v2x.plugin_configs_update.request:
      summary: Hot configuration
      value:
        auth.http.auth_req: 'http://127.0.0.1:8080/mqtt/auth'
        auth.http.auth_req.method: get
        auth.http.auth_req.params: 'clientid=%c,username=%u,password=%P'
        auth.http.super_req: 'http://127.0.0.1:8080/mqtt/superuser'
        auth.http.super_req.method: post
        auth.http.super_req.params: 'clientid=%c,username=%u'
        auth.http.acl_req: 'http://127.0.0.1:8080/mqtt/acl'
        auth.http.acl_req.method: get
        auth.http.acl_req.params: 'access=%A,username=%u,clientid=%c,ipaddr=%a,topic=%t'
    v2x.plugin_configs_update: {summary: Hot configuration, value: {code: 0, result: []}}
    v2x.user: {summary: User Management, value: {code: 0, result: {username: test_user, tags: user}}}
    v2x.change_pwd_2_3.request: {summary: User Management, value: {new_pwd: newpassword, old_pwd: password}}
    v2x.change_pwd_2_3: {summary: User Management, value: {code: 0, result: []}}
    v2x.plugin_switch_2_3.request: {summary: Plugins, value: {active: true}}
    v2x.plugin_switch_2_3: {summary: Plugins, value: {code: 110, message: already_started}}
    v2x.monitoring_stats_array:
      summary: Statistics
      value:
        code: 0
        result:
          - emq@127.0.0.1:
              clients/count: 0
              clients/max: 0
              retained/count: 3
              retained/max: 3
              routes/count: 0
              routes/max: 0
              sessions/count: 0
              sessions/max: 0
              subscribers/count: 0
              subscribers/max: 0
              subscriptions/count: 0
              subscriptions/max: 0
              topics/count: 0
              topics/max: 0
    v2e.missing_param: {summary: Errors, value: {code: 107, message: "params error: missing mandatory params: ['topic']"}}
    v2e.param_type: {summary: Errors, value: {code: 108, message: "params type error: value of 'topic' must be a string, and is the number 1"}}
    v2e.not_json: {summary: Errors, value: {code: 109, message: "Body not json: at byte 2 of the body: invalid character 'o' in literal true (expecting 'r')"}}
    v2e.bad_topic.request: {summary: Errors, value: {topic: 'a/#', payload: x}}
    v2e.bad_topic: {summary: Errors, value: {code: 102, message: 'validate topic: a/# fail'}}
    v2e.subscribe_unknown.request: {summary: Errors, value: {client_id: nobody, topic: t}}
    v2e.subscribe_unknown: {summary: Errors, value: {code: 102, message: 'Clientid: nobody not found'}}
    v2e.kick_unknown: {summary: Errors, value: {code: 112}}
    v2e.plugin_started.request: {summary: Errors, value: {active: true}}
    v2e.plugin_started: {summary: Errors, value: {code: 110, message: already_started}}
    v2e.plugin_not_started.request: {summary: Errors, value: {active: false}}
    v2e.plugin_not_started: {summary: Errors, value: {code: 111, message: not_started}}
    v2e.plugin_unknown.request: {summary: Errors, value: {active: true}}
    v2e.plugin_unknown: {summary: Errors, value: {code: 102, message: unknown}}
    v2e.auth_failed.request: {summary: Errors, value: {username: admin, password: wrong}}
    v2e.auth_failed: {summary: Errors, value: {code: 103, message: Password error}}
    v2e.user_exists.request: {summary: Errors, value: {username: admin, password: x, tags: y}}
    v2e.user_exists: {summary: Errors, value: {code: 113, message: User already exist}}
    v2e.user_unknown.request: {summary: Errors, value: {tags: x}}
    v2e.user_unknown: {summary: Errors, value: {code: 105, message: User not found}}
    v2e.delete_admin: {summary: Errors, value: {code: 106, message: admin cannot be deleted}}
    v2e.wrong_old_pwd.request: {summary: Errors, value: {old_pwd: nope, new_pwd: x}}
    v2e.wrong_old_pwd: {summary: Errors, value: {code: 114, message: OldPassword error}}
    v2e.config_unknown_key.request: {summary: Errors, value: {key: no.such, value: '1'}}
    v2e.config_unknown_key: {summary: Errors, value: {code: 102}}

x-lacewing-examples:
  - id: v2x.status
    section: Outside the API
    method: GET
    path: status
    status: 200
    responseValue: "Node emq@127.0.0.1 is started\nemqttd is running"
    mediaType: text/plain
    documented: false
  - id: v2x.root
    section: Outside the API
    method: GET
    path: ''
    status: 200
    responseValue: {paths: [api/v2/management/nodes, 'api/v2/management/nodes/{node_name}']}
    documented: false
  - {id: v2e.no_such_path, section: Errors, method: GET, path: api/v2/nosuch, status: 404, documented: false}

openapi: '3.0.3'

info:
  title: Lacewing API
  version: '1.0.0'
  license: {name: Apache-2.0}
  description: |
    What is wrong, with whom, and why: questions that the documented management APIs do not answer. Each is asked of the
    whole cluster, whichever node is called. The console and `lacewing ctl` use it.

    It is served beside the REST API v3: to applications on the API listener, to admin users on the dashboard listener and
    to everybody on the control socket of the node. Every failure is `{"message": ...}`. The header `X-Cluster-Partial` of
    an answer names the nodes that did not answer and are missing in it. Members of objects may be added; a reader passes over
    those that it does not know.

    Rates are for a second, over the last ten seconds or so.

servers:
  - {url: /api/lacewing/v1, description: 'The listener that served this document.'}

tags:
  - {name: Troubles, description: 'What needs somebody, worst first.'}
  - {name: Clients, description: 'Connected or not: who they are, how they are, what happened to them.'}
  - {name: Topics, description: 'What is published, to whom it goes, what is retained.'}
  - {name: History, description: Figures of the last seven days.}
  - {name: Cluster, description: 'The nodes and their state.'}
  - {name: Connectors, description: 'Web hooks and bridges: what carries events and messages to other systems.'}
  - {name: Login, description: 'Of admin users, for pages in a browser.'}

security: [{application: []}, {adminUser: []}, {login: []}]

paths:
  /troubles:
    get:
      operationId: list_troubles
      tags: [Troubles]
      summary: Say what is wrong
      description: >-
        One row for each trouble of the cluster, worst first. An empty list means that all is well. A trouble appears within
        a minute, and goes when its cause has gone. Where many clients have the same one, it is one row without `client_id`,
        and `clients` of its figures says how many they are.
      responses:
        '200':
          description: The troubles.
          content: {application/json: {schema: {$ref: '#/components/schemas/Troubles'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /top/clients:
    get:
      operationId: top_clients
      tags: [Clients]
      summary: Name the worst clients
      description: Those with the highest value of one figure, without those that have none of it.
      parameters:
        - name: by
          in: query
          description: The figure; those of the rows have the same names.
          schema: {$ref: '#/components/schemas/ClientFigure'}
        - {$ref: '#/components/parameters/top'}
        - {$ref: '#/components/parameters/node'}
      responses:
        '200':
          description: 'The clients, worst first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Clients'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /top/topics:
    get:
      operationId: top_topics
      tags: [Topics]
      summary: Name the busiest topics
      description: 'Estimated from a sample of the messages: a topic with less than a thousandth of them may be missing.'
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
        '404': {$ref: '#/components/responses/NotFound'}

  /groups:
    get:
      operationId: list_groups
      tags: [Topics]
      summary: List shared subscriptions by what waits in them
      description: >-
        What waits for the members of each group and filter. One with members on several nodes is one row.
      parameters:
        - {$ref: '#/components/parameters/top'}
      responses:
        '200':
          description: 'The groups, the longest queue first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Groups'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /topics:
    get:
      operationId: browse_topics
      tags: [Topics]
      summary: Open a branch of the topic tree
      description: >-
        The levels that follow a topic, by name: those of retained messages, of subscriptions, and of what is busy now. A
        page may have fewer than `limit` where others follow: go on while there is a `next`.
      parameters:
        - {name: under, in: query, description: 'The `topic` of the branch; without it the first level.', schema: {type: string, maxLength: 65535}}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: One page of the levels.
          content: {application/json: {schema: {$ref: '#/components/schemas/TopicLevels'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /retained:
    get:
      operationId: get_retained
      tags: [Topics]
      summary: Show the retained message of a topic
      description: >-
        All nodes have the same one. It stays as it is.
      parameters:
        - {name: topic, in: query, required: true, schema: {type: string, minLength: 1, maxLength: 65535}}
      responses:
        '200':
          description: The message.
          content: {application/json: {schema: {$ref: '#/components/schemas/StoredMessage'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients:
    get:
      operationId: search_clients
      tags: [Clients]
      summary: Search clients
      description: >-
        Clients that are connected, and those whose sessions wait for them. Without `sort` they come by client id.
      parameters:
        - {$ref: '#/components/parameters/q'}
        - {$ref: '#/components/parameters/state'}
        - {$ref: '#/components/parameters/node'}
        - name: sort
          in: query
          description: 'A figure, the highest first; or `client_id`.'
          schema: {$ref: '#/components/schemas/ClientOrder'}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: One page of the clients.
          content: {application/json: {schema: {$ref: '#/components/schemas/Clients'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients/actions:
    post:
      operationId: act_on_clients
      tags: [Clients]
      summary: Do something to all clients that a search finds
      description: >-
        The call says how many clients it expects. Where the search finds another number nothing is done, and 409 says how
        many there are.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ClientAction'}}}
      responses:
        '200':
          description: What was done.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientActionDone'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409':
          description: The search finds another number.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientActionRefused'}}}

  /clients/{client_id}:
    get:
      operationId: get_client
      tags: [Clients]
      summary: Show one client
      description: >-
        Connected, or away while its session waits for it.
      parameters:
        - {$ref: '#/components/parameters/client_id'}
      responses:
        '200':
          description: The client.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClientDetail'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients/{client_id}/queue:
    get:
      operationId: get_client_queue
      tags: [Clients]
      summary: Look into the queue of a client
      description: 'The messages that have waited for the longest, next first. They stay where they are.'
      parameters:
        - {$ref: '#/components/parameters/client_id'}
        - {$ref: '#/components/parameters/top'}
      responses:
        '200':
          description: The first messages.
          content: {application/json: {schema: {$ref: '#/components/schemas/Queue'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /clients/{client_id}/watch:
    post:
      operationId: watch_client
      tags: [Clients]
      summary: Watch the packets of a client
      description: >-
        All nodes note the packets of the client, without payloads, from the first call until 30 s after the last one. It
        need not be connected yet. Each node keeps the latest 200. At most 32 clients are watched at a time.
      parameters:
        - {$ref: '#/components/parameters/client_id'}
      responses:
        '200':
          description: 'What has passed so far, the oldest first.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Packets'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /subscriptions:
    get:
      operationId: search_subscriptions
      tags: [Topics]
      summary: Search subscriptions
      description: >-
        Those of clients that are connected or away, by client id and filter. Where several parameters are given, all
        have to fit.
      parameters:
        - {name: client_id, in: query, description: Those of this client., schema: {type: string, maxLength: 65535}}
        - {name: topic, in: query, description: Those that get a message of this topic., schema: {type: string, maxLength: 65535}}
        - {name: q, in: query, description: 'Those whose filter begins with this text, or has it where the text begins with `*`.', schema: {type: string, maxLength: 65535}}
        - {$ref: '#/components/parameters/node'}
        - {$ref: '#/components/parameters/cursor'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: One page of the subscriptions.
          content: {application/json: {schema: {$ref: '#/components/schemas/Subscriptions'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /events:
    get:
      operationId: list_events
      tags: [Clients]
      summary: Show what happened to clients
      description: >-
        The newest first: who came, who left and why, what was refused, what was dropped. Each node keeps its latest events
        in memory (`events.size`); the same event of the same client in a row is one with a count.
      parameters:
        - {name: client_id, in: query, description: Those of this client., schema: {type: string, maxLength: 65535}}
        - {name: username, in: query, description: Those of this user., schema: {type: string, maxLength: 65535}}
        - {name: kind, in: query, description: Those of this kind., schema: {$ref: '#/components/schemas/EventKind'}}
        - {name: before, in: query, description: Older ones than this time., schema: {type: string, format: date-time}}
        - {$ref: '#/components/parameters/limit'}
      responses:
        '200':
          description: The events.
          content: {application/json: {schema: {$ref: '#/components/schemas/Events'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /history:
    get:
      operationId: get_history
      tags: [History]
      summary: Show figures over time
      description: 'One series for each node and figure, with marks where a node started or a setting was changed.'
      parameters:
        - name: figures
          in: query
          description: 'Names of figures; without them all that there are.'
          style: form
          explode: false
          schema: {type: array, maxItems: 40, items: {type: string}}
        - {name: from, in: query, description: 'Begin; without it an hour before the end.', schema: {type: string, format: date-time}}
        - {name: to, in: query, description: 'End; without it now.', schema: {type: string, format: date-time}}
        - {name: points, in: query, description: The most values of a series., schema: {type: integer, minimum: 1, maximum: 2000, default: 300}}
        - {$ref: '#/components/parameters/node'}
      responses:
        '200':
          description: The series.
          content: {application/json: {schema: {$ref: '#/components/schemas/History'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /explain:
    post:
      operationId: explain
      tags: [Topics]
      summary: Say what happens to a message, and where its way ends
      description: >-
        Follows a message from the client that publishes it to the one that should get it: login, access rules, rewriting,
        routes, shared subscriptions, queue, delivery. Nothing is published, and no login is counted. Name a publisher, a receiver or
        both.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Question'}}}
      responses:
        '200':
          description: The steps.
          content: {application/json: {schema: {$ref: '#/components/schemas/Explanation'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /nodes:
    get:
      operationId: list_nodes
      tags: [Cluster]
      summary: Show the nodes
      description: >-
        How each member of the cluster is. Of one that is away there are only its name, its release and a note.
      responses:
        '200':
          description: 'The nodes by name, those that are away too.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Nodes'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /nodes/{node}/drain:
    post:
      operationId: drain_node
      tags: [Cluster]
      summary: Have the clients of a node go to the others
      description: >-
        The node takes no clients any more and gives its sessions to the others. The call returns at once; `list_nodes`
        says how much is left.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '204': {description: It has begun.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: stop_draining_node
      tags: [Cluster]
      summary: Take clients again
      description: >-
        Ends what `drain_node` has begun. What the node has given away stays where it is.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '204': {description: The node takes clients.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /nodes/{node}/leave:
    post:
      operationId: remove_node
      tags: [Cluster]
      summary: Take a node out of the cluster
      description: >-
        A node that runs leaves once it is drained. One that is away is dismissed: what it had not handed over comes back only with
        its disk.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
      responses:
        '204': {description: It is no member any more.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /listeners:
    get:
      operationId: list_listeners
      tags: [Cluster]
      summary: Name the MQTT listeners
      description: Those that the nodes have in their configuration, be they open or closed.
      responses:
        '200':
          description: The listeners by node.
          content: {application/json: {schema: {$ref: '#/components/schemas/Listeners'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /nodes/{node}/listeners/{name}/stop:
    post:
      operationId: stop_listener
      tags: [Cluster]
      summary: Close a listener
      description: Who is connected stays. The next start of the node opens it again.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
        - {$ref: '#/components/parameters/of_listener'}
      responses:
        '204': {description: It is closed.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /nodes/{node}/listeners/{name}/restart:
    post:
      operationId: restart_listener
      tags: [Cluster]
      summary: Open a listener anew
      description: As it is configured now. One that is open is closed first.
      parameters:
        - {$ref: '#/components/parameters/of_node'}
        - {$ref: '#/components/parameters/of_listener'}
      responses:
        '204': {description: It is open.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /connectors:
    get:
      operationId: list_connectors
      tags: [Connectors]
      summary: Show web hooks and bridges
      description: A row for each node that has one. Counts are since its plugin was started there.
      responses:
        '200':
          description: 'By kind, name and node.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Connectors'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /connectors/{kind}/{name}/actions:
    post:
      operationId: act_on_connector
      tags: [Connectors]
      summary: Start, stop or change one
      description: >-
        It holds on all nodes and after restarts. The call does not wait for a connection. What is so already is no failure.
      parameters:
        - {name: kind, in: path, required: true, schema: {$ref: '#/components/schemas/ConnectorKind'}}
        - {name: name, in: path, required: true, description: That of the web hook is `web_hook`., schema: {type: string}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ConnectorAction'}}}
      responses:
        '204': {description: It is done.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /login:
    post:
      operationId: log_in
      tags: [Login]
      security: []
      summary: Log in
      description: >-
        The token stands for the admin user in `Authorization: Bearer` of every call on the dashboard listener, until it ends, is
        ended, or the password changes.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/Credentials'}}}
      responses:
        '200':
          description: The user is logged in.
          content: {application/json: {schema: {$ref: '#/components/schemas/Login'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/TooMany'}
    get:
      operationId: get_login
      tags: [Login]
      summary: Say who is logged in
      description: >-
        The admin user whom the credentials of the call belong to.
      responses:
        '200':
          description: 'The login. A token that is more than half through is replaced by a new one.'
          content: {application/json: {schema: {$ref: '#/components/schemas/Login'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
    delete:
      operationId: log_out
      tags: [Login]
      summary: Log out
      description: >-
        Ends the token that comes with the call. A user name with its password has none to end.
      responses:
        '204': {description: The token is worth nothing any more.}
        '401': {$ref: '#/components/responses/Unauthorized'}

components:
  securitySchemes:
    application: {type: http, scheme: basic, description: An application and its secret; on the API listener.}
    adminUser: {type: http, scheme: basic, description: An admin user; on the dashboard listener.}
    login: {type: http, scheme: bearer, description: The token of a login; on the dashboard listener.}

  parameters:
    node: {name: node, in: query, description: The one node that is asked; without it all., schema: {type: string}}
    of_node: {name: node, in: path, required: true, description: Name of the node., schema: {type: string}}
    of_listener: {name: name, in: path, required: true, description: 'As in the list, or with its port: `mqtt:tcp 1883`.', schema: {type: string}}
    client_id: {name: client_id, in: path, required: true, schema: {type: string}}
    top: {name: limit, in: query, description: The most rows., schema: {type: integer, minimum: 1, maximum: 1000, default: 20}}
    limit: {name: limit, in: query, description: The most rows of the page., schema: {type: integer, minimum: 1, maximum: 1000, default: 50}}
    cursor: {name: cursor, in: query, description: The `next` of the page before., schema: {type: string, maxLength: 262144}}
    q:
      name: q
      in: query
      description: >-
        Text with which the client id, the user name or the address begins; `*` stands for any text; `id:`, `user:` and
        `address:` before it look there alone. Letter case counts for nothing.
      schema: {type: string, maxLength: 65535}
    state:
      name: state
      in: query
      schema: {$ref: '#/components/schemas/ClientState'}

  responses:
    Unauthorized:
      description: No credentials, or wrong ones.
      content: {text/plain: {schema: {type: string}}}
    TooMany:
      description: 'Too many wrong logins from this address; `Retry-After` says when to come again.'
      content: {text/plain: {schema: {type: string}}}
    NotFound:
      description: There is no such thing.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Wrong:
      description: The question cannot be understood.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Refused:
      description: It cannot be done; nothing has changed.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  schemas:
    Failure:
      type: object
      required: [message]
      properties:
        message: {type: string}

    Troubles:
      type: object
      required: [items, clients, messages_in, messages_out, subscriptions]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Trouble'}}
        clients: {type: integer, format: int64, description: Connected now.}
        messages_in: {type: number, format: double, description: Messages that clients publish in a second.}
        messages_out: {type: number, format: double, description: Messages that go to clients in a second.}
        subscriptions: {type: integer, format: int64}

    Trouble:
      type: object
      required: [kind, severity, message, since, figures]
      properties:
        kind:
          type: string
          enum: [node_away, no_majority, disk_fault, disk_slow, disk_full, alarm, queue_full, slow_consumer, busy_topic, reconnects, refused_logins, refused_topics, certificate_ends, plugin_unhealthy, memory_high, default_password]
        severity: {type: string, enum: [critical, warning, notice]}
        message: {type: string, description: The trouble in one English sentence.}
        since: {type: string, format: date-time, description: When it was first seen by the node that tells it.}
        node: {type: string, description: 'Where; absent where it is no matter of one node.'}
        client_id: {type: string, description: The client that it is about.}
        username: {type: string, description: The user that it is about.}
        topic: {type: string, description: The topic or filter that it is about.}
        name: {type: string, description: 'Something else that it is about: an alarm, a plugin, a listener.'}
        figures:
          type: object
          description: The numbers of the sentence, by name.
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
        username: {type: string, description: Absent for a client that gave none.}
        node: {type: string}
        connected: {type: boolean}
        address: {type: string, description: 'Address and port, while it is connected.', example: '192.0.2.7:51234'}
        protocol: {type: string, description: 'While it is connected.', example: MQTT 5.0}
        since: {type: string, format: date-time, description: 'Since when it is connected, or away.'}
        subscriptions: {type: integer}
        queue: {type: integer, description: Messages that wait for it.}
        max_queue: {type: integer, description: 'How many may wait; absent without a limit.'}
        queue_rate: {type: number, format: double, description: By how many messages a second the queue grows; below 0 it gets shorter.}
        age: {type: number, format: double, description: Seconds that the oldest message has waited.}
        inflight: {type: integer, description: Messages sent and not acknowledged.}
        dropped: {type: integer, format: int64, description: 'Messages that it did not get, since its session began.'}
        ack_time: {type: number, format: double, description: 'Milliseconds from a message to its acknowledgement, lately, or since one is waited for; absent when there was none.'}
        in: {type: number, format: double, description: Messages that it publishes in a second.}
        out: {type: number, format: double, description: Messages that it gets in a second.}
        reconnects: {type: integer, description: How often it connected again within the last ten minutes.}

    Clients:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Client'}}
        total: {type: integer, description: How many there are on all pages.}
        next: {type: string, description: Cursor of the next page; absent on the last one.}

    ClientDetail:
      allOf:
        - {$ref: '#/components/schemas/Client'}
        - type: object
          required: [clean_start, persistent, session_since, delivered, max_inflight, awaiting_release]
          properties:
            listener: {type: string, example: 'mqtt:tcp:0.0.0.0:1883'}
            zone: {type: string}
            keepalive: {type: integer, description: Seconds; 0 for none.}
            clean_start: {type: boolean}
            persistent: {type: boolean, description: The session outlives the connection.}
            expiry: {type: integer, format: int64, description: 'Seconds that the session lives without a connection; absent for ever.'}
            session_since: {type: string, format: date-time}
            superuser: {type: boolean}
            mountpoint: {type: string}
            will_topic: {type: string, description: 'Topic of its will; absent without one.'}
            certificate: {type: string, description: Subject of its certificate.}
            delivered: {type: integer, format: int64}
            max_inflight: {type: integer}
            awaiting_release: {type: integer, description: Messages of QoS 2 from it that are not released yet.}
            bytes_in: {type: integer, format: int64}
            bytes_out: {type: integer, format: int64}

    ClientAction:
      type: object
      required: [action, expected]
      properties:
        action:
          type: string
          enum: [kick, ban, end_session]
          description: '`ban` also ends the connections; `end_session` also ends what waits for the client.'
        client_ids: {type: array, maxItems: 1000, items: {type: string}, description: These clients; then `q` and `state` count for nothing.}
        q: {type: string, maxLength: 65535, description: As in the search.}
        state: {$ref: '#/components/schemas/ClientState'}
        node: {type: string}
        expected: {type: integer, minimum: 0, description: How many clients the search finds.}
        seconds: {type: integer, format: int64, minimum: 1, maximum: 315360000, default: 600, description: How long a ban lasts.}
        reason: {type: string, maxLength: 1024, description: Why; kept with a ban.}

    ClientActionDone:
      type: object
      required: [done, failed]
      properties:
        done: {type: integer}
        failed: {type: integer, description: 'Clients that could not be reached, or had gone.'}
        left: {type: integer, description: 'Clients for whom there was no time: the call is to be made again for them.'}

    ClientActionRefused:
      type: object
      required: [message, found]
      properties:
        message: {type: string}
        found: {type: integer}

    StoredMessage:
      type: object
      required: [topic, payload, size, qos, retain, at]
      properties:
        topic: {type: string}
        payload: {type: string, format: byte, description: 'Base64; of a long payload the beginning, up to 64 KiB.'}
        size: {type: integer, description: Bytes of the whole payload.}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        from: {type: string, description: Client id of the publisher.}
        at: {type: string, format: date-time}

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
        number: {type: integer, format: int64, description: 'Counts the packets that the node has noted, from 1.'}
        at: {type: string, format: date-time}
        sent: {type: boolean, description: It went from the broker to the client.}
        type: {type: string, example: PUBLISH}
        packet_id: {type: integer}
        topic: {type: string, description: 'Or the filters, with blanks between them; cut after 1024 bytes.'}
        qos: {type: integer}
        size: {type: integer, description: Bytes of the payload.}
        code: {type: integer, description: Reason code; absent for success.}

    Packets:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Packet'}}
        total: {type: integer, format: int64, description: With those that are not kept any more.}

    Subscription:
      type: object
      required: [client_id, node, filter, qos, connected]
      properties:
        client_id: {type: string}
        node: {type: string}
        filter: {type: string, description: 'As the client wrote it, with the prefix of a shared subscription.'}
        qos: {type: integer, minimum: 0, maximum: 2}
        connected: {type: boolean}
        no_local: {type: boolean}

    Subscriptions:
      type: object
      required: [items, total]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Subscription'}}
        total: {type: integer}
        next: {type: string}

    EventKind:
      type: string
      enum: [connected, disconnected, taken_over, kicked, refused_login, refused_publish, refused_subscribe, dropped, session_ended]

    Event:
      type: object
      required: [at, node, kind, client_id, count]
      properties:
        at: {type: string, format: date-time, description: Of the last one.}
        first: {type: string, format: date-time, description: 'Of the first one, where there are several.'}
        node: {type: string}
        kind: {$ref: '#/components/schemas/EventKind'}
        client_id: {type: string}
        username: {type: string}
        address: {type: string}
        by: {type: string, enum: [client, broker, network, operator], description: Who ended the connection.}
        reason: {type: string, description: 'Why, in words.', example: keep-alive time is over}
        reason_code: {type: integer, description: That of MQTT 5.}
        topic: {type: string, description: 'What was refused, or dropped.'}
        count: {type: integer, minimum: 1}

    Events:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Event'}}
        since: {type: string, format: date-time, description: 'The oldest event that is still kept, of the node that forgets first.'}

    BusyTopic:
      type: object
      required: [topic, messages, bytes]
      properties:
        topic: {type: string}
        messages: {type: number, format: double, description: In a second.}
        bytes: {type: number, format: double, description: In a second.}
        publisher: {type: string, description: Client id of whoever publishes most of it.}
        share: {type: number, format: double, description: 'Which part of it, 0 to 1.'}

    BusyTopics:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/BusyTopic'}}

    Group:
      type: object
      required: [group, filter, members, online, queue]
      properties:
        group: {type: string, description: 'Name of the group; `$queue` for those without one.'}
        filter: {type: string}
        members: {type: integer}
        online: {type: integer}
        queue: {type: integer, description: 'Messages that wait for its members, whatever subscription they came by.'}
        queue_rate: {type: number, format: double}
        age: {type: number, format: double}
        out: {type: number, format: double, description: Messages that go to its members in a second.}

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
        level: {type: string, description: The last level alone.}
        topic: {type: string, description: All levels up to it.}
        deeper: {type: boolean, description: Levels follow.}
        retained: {type: boolean, description: The topic has a retained message.}
        retained_below: {type: integer, description: Retained messages at and below it.}
        subscribers: {type: integer, description: Subscriptions to exactly this filter.}
        messages: {type: number, format: double, description: 'In a second, at and below it, estimated.'}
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
        values: {type: array, description: 'One for each step; null where the node did not run.', items: {type: number, format: double, nullable: true}}

    Mark:
      type: object
      required: [at, kind, text]
      properties:
        at: {type: string, format: date-time}
        node: {type: string, description: 'Absent where several nodes say the same.'}
        kind: {type: string, enum: [started, setting, plugin, member]}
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

    Question:
      type: object
      required: [topic]
      properties:
        topic: {type: string, minLength: 1, maxLength: 65535}
        publisher: {type: string, description: Client id of the publisher.}
        receiver: {type: string, description: Client id of the one that should get the message.}
        username: {type: string, description: 'Of the publisher, where it is not connected.'}
        qos: {type: integer, minimum: 0, maximum: 2, default: 0}
        retain: {type: boolean, default: false}
        size: {type: integer, minimum: 0, maximum: 268435455, default: 0, description: Bytes of the payload.}

    Step:
      type: object
      required: [stage, outcome, message]
      properties:
        stage: {type: string, enum: [login, publish_rules, rewrite, limits, retain, routes, share, receive_rules, session, queue, delivery]}
        outcome: {type: string, enum: [passes, ends, unsure, note], description: '`ends`: the message gets no further.'}
        message: {type: string, description: What happens there and why.}
        node: {type: string}
        client_id: {type: string}
        rule: {type: string, description: The rule that decides.}
        advice: {type: string, description: What to do about it.}

    Explanation:
      type: object
      required: [steps, arrives, receivers]
      properties:
        arrives: {type: string, enum: ['yes', 'no', later, unsure], description: 'Whether the receiver gets it, or anybody where none is named.'}
        receivers: {type: integer, description: How many clients would get it.}
        steps: {type: array, items: {$ref: '#/components/schemas/Step'}}

    NodeState:
      type: object
      required: [node, running, self]
      properties:
        node: {type: string}
        self: {type: boolean, description: The node that answers.}
        running: {type: boolean}
        leader: {type: boolean}
        note: {type: string, description: 'What it waits for, or why it is away.'}
        release: {type: string}
        uptime: {type: integer, format: int64, description: Seconds.}
        clients: {type: integer, format: int64}
        sessions: {type: integer, format: int64}
        in: {type: number, format: double}
        out: {type: number, format: double}
        processor: {type: number, format: double, description: 'Share of its processors that the process uses, 0 to 1.'}
        memory: {type: integer, format: int64, description: Bytes that the process has.}
        memory_limit: {type: integer, format: int64, description: Bytes that it may have.}
        durability: {type: string, enum: [fsync, interval, 'off', memory]}
        disk_fault: {type: string, description: 'Why nothing new can be stored; absent while it can.'}
        disk_used: {type: integer, format: int64, description: Bytes of its data.}
        disk_free: {type: integer, format: int64}
        sync_time: {type: number, format: double, description: 'Milliseconds for a sync of the disk, lately.'}
        draining: {type: boolean, description: It gives its clients to the others.}
        drained: {type: boolean, description: 'It has given them all, and may leave.'}
        left: {type: integer, format: int64, description: 'Sessions and messages that it has still to give.'}
        plugins: {type: array, items: {type: string, example: emqx_retainer}, description: 'Those that are active, also the ones that v3 does not list.'}
        links: {type: array, items: {$ref: '#/components/schemas/Link'}}

    Link:
      type: object
      required: [node, up, queue]
      properties:
        node: {type: string, description: To whom.}
        up: {type: boolean}
        queue: {type: integer, description: Messages that wait for it.}

    Nodes:
      type: object
      required: [items, majority]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/NodeState'}}
        majority: {type: boolean, description: Settings can be changed.}

    Listener:
      type: object
      required: [node, name, address, open]
      properties:
        node: {type: string}
        name: {type: string, example: 'mqtt:tcp external'}
        address: {type: string, description: As `listen_on` of the REST API v3.}
        open: {type: boolean}

    Listeners:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Listener'}}

    ConnectorKind:
      type: string
      enum: [bridge, web_hook]
      x-enum-varnames: [KindBridge, KindWebHook]

    ConnectorState:
      type: string
      description: >-
        `away`: the other system is tried again and again. `standby`: another node runs the bridge, and gets the messages of
        this one. `removed`: it is not configured any more, and messages of it are left.
      enum: [running, connecting, away, stopped, standby, removed]
      x-enum-varnames: [ConnectorRunning, ConnectorConnecting, ConnectorAway, ConnectorStopped, ConnectorStandby, ConnectorRemoved]

    Connector:
      type: object
      required: [kind, name, node, state, queue, queue_bytes, sent, received, dropped, late, out, in, forwards, subscriptions]
      properties:
        kind: {$ref: '#/components/schemas/ConnectorKind'}
        name: {type: string}
        node: {type: string}
        state: {$ref: '#/components/schemas/ConnectorState'}
        address: {type: string, description: Absent where the configuration of this node does not have it.}
        queue: {type: integer, description: 'Messages or events that wait, or are not acknowledged yet.'}
        queue_bytes: {type: integer, format: int64, description: Of those that have not gone out.}
        oldest: {type: string, format: date-time, description: Since when the first of them waits.}
        sent: {type: integer, format: int64}
        received: {type: integer, format: int64}
        dropped: {type: integer, format: int64, description: 'Given up: refused, or at the bound of the queue.'}
        late: {type: integer, format: int64, description: Messages from before the bridge moved that went out behind newer ones.}
        out: {type: number, format: double, description: Sent in a second.}
        in: {type: number, format: double, description: Received in a second.}
        error: {type: string, description: The last one; it may be over.}
        error_at: {type: string, format: date-time}
        forwards: {type: array, items: {type: string}, description: Filters whose messages go out over a bridge.}
        subscriptions: {type: array, items: {$ref: '#/components/schemas/BridgeSubscription'}}

    BridgeSubscription:
      type: object
      required: [topic, qos]
      properties:
        topic: {type: string, description: A filter at the far end.}
        qos: {type: integer}

    Connectors:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/Connector'}}

    ConnectorVerb:
      type: string
      description: >-
        After `stop` nothing is sent, and the queue goes on taking. `purge` drops what waits. `reset` takes back all actions
        before, so that the configuration holds. The last four are for bridges.
      enum: [start, stop, purge, reset, add_forward, del_forward, add_subscription, del_subscription]
      x-enum-varnames: [ActionStart, ActionStop, ActionPurge, ActionReset, ActionAddForward, ActionDelForward, ActionAddSubscription, ActionDelSubscription]

    ConnectorAction:
      type: object
      required: [action]
      properties:
        action: {$ref: '#/components/schemas/ConnectorVerb'}
        topic: {type: string, maxLength: 16384, description: The filter that is added or deleted.}
        qos: {type: integer, minimum: 0, maximum: 2, description: Of a subscription; 1 without it.}

    Credentials:
      type: object
      required: [username, password]
      properties:
        username: {type: string, minLength: 1, maxLength: 1024}
        password: {type: string, format: password, maxLength: 1024}

    Login:
      type: object
      required: [username, default_password]
      properties:
        token: {type: string, description: 'New ones only.'}
        ends: {type: string, format: date-time}
        username: {type: string}
        node: {type: string, description: The node that answers.}
        default_password: {type: boolean, description: 'The password is the one that every installation has, and ought to be changed.'}

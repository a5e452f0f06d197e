openapi: '3.0.3'

info:
  title: Lacewing node API
  version: '1.0.0'
  license: {name: Apache-2.0}
  description: |
    Control of one node: what operators need and neither of the two documented management APIs has. The command
    `lacewing ctl` is a client of it.

    It is served to admin users on the dashboard listener, and with full rights on the control socket in the data directory of
    the node, which only the account of the node can open. Every failure is `{"message": ...}`.

servers:
  - {url: /api/node, description: 'The listener that served this document: dashboard (18083) or the control socket.'}

tags:
  - {name: Node, description: The process and its machine.}
  - {name: Configuration, description: 'Values with their origin, and what is read again from disk.'}
  - {name: Sessions, description: Sessions and their packets.}
  - {name: Retained, description: Retained messages.}
  - {name: Metadata, description: Stored metadata as a whole.}
  - {name: Import, description: 'What `lacewing migrate` brings from another broker.'}
  - {name: Cluster, description: Who is in the cluster.}
  - {name: Members, description: 'What the nodes of a cluster ask each other. Served on the cluster port alone, whose connections have proven that they know the cookie.'}

security: [{adminUser: []}]

paths:
  /status:
    get:
      operationId: node_status
      tags: [Node]
      summary: Say who answers
      description: 'Name, version, uptime and addresses of the node, the limits it has found, and its listeners.'
      responses:
        '200':
          description: The node.
          content: {application/json: {schema: {$ref: '#/components/schemas/NodeStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /vm:
    get:
      operationId: vm
      tags: [Node]
      summary: Show memory, goroutines and the scheduler
      description: 'Figures of the Go runtime. 409 while the plugin recon is not active.'
      responses:
        '200':
          description: The figures.
          content: {application/json: {schema: {$ref: '#/components/schemas/VM'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /vm/gc:
    post:
      operationId: vm_collect
      tags: [Node]
      summary: Collect garbage
      description: 'Collects garbage now and gives unused memory back to the system. 409 while the plugin recon is not active.'
      responses:
        '200':
          description: What it freed.
          content: {application/json: {schema: {$ref: '#/components/schemas/Collected'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /vm/profiles/{name}:
    get:
      operationId: vm_profile
      tags: [Node]
      summary: Take a profile
      description: >-
        A profile of the running process. `cpu` is taken over the given seconds, the others show the moment.
        409 while the plugin recon is not active or another processor profile is being taken.
      parameters:
        - name: name
          in: path
          required: true
          schema: {type: string, enum: [cpu, heap, allocs, goroutine, block, mutex, threadcreate]}
        - name: seconds
          in: query
          description: The length of a processor profile.
          schema: {type: integer, minimum: 1, maximum: 60, default: 10}
        - name: debug
          in: query
          description: '0 for the form that `go tool pprof` reads, 1 or 2 for text.'
          schema: {type: integer, minimum: 0, maximum: 2, default: 0}
      responses:
        '200':
          description: The profile.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /reload:
    post:
      operationId: reload
      tags: [Configuration]
      summary: Reload files
      description: >-
        Reloads the named files on this node: the ACL file, the certificates of the listeners, or the configuration file. Without
        names it reloads the ACL file and the certificates, as SIGHUP does. A file that is invalid or would need a restart is
        rejected, and so is an ACL file that is missing or has lost all of its rules. The previous version of a rejected file
        stays in use, and the other files are still reloaded. A node that never had an ACL file rejects `acl` alone, and leaves it
        out of the answer when other files are named too.
      parameters:
        - name: what
          in: query
          description: What to reload.
          explode: true
          schema: {type: array, items: {type: string, enum: [acl, certificates, configuration]}}
      responses:
        '200':
          description: What was read.
          content: {application/json: {schema: {$ref: '#/components/schemas/Reloaded'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /configs:
    get:
      operationId: effective_configs
      tags: [Configuration]
      summary: List every value and where it came from
      description: 'Every key of the node with the value in effect. Secrets are stars.'
      responses:
        '200':
          description: The values.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/EffectiveConfig'}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /sessions/{client_id}:
    delete:
      operationId: drop_session
      tags: [Sessions]
      summary: End a session
      description: 'Closes the connection of the client if there is one, and forgets its session with subscriptions and queue.'
      parameters:
        - {name: client_id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The session is gone.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /users/{name}/password:
    put:
      operationId: set_password
      tags: [Metadata]
      summary: Set the password of an admin user
      description: 'For who has forgotten it: the old password is not asked for.'
      parameters:
        - {name: name, in: path, required: true, schema: {type: string, minLength: 1}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewPassword'}}}
      responses:
        '204': {description: The password is set.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /plugins:
    get:
      operationId: list_plugins
      tags: [Node]
      summary: List the plugins
      description: 'Every plugin of this build, whichever document lists it, under the prefix `emqx_`, by name, with its place in the order of authentication and what it lacks.'
      responses:
        '200':
          description: The plugins.
          content: {application/json: {schema: {$ref: '#/components/schemas/PluginList'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /plugins/{name}/reload:
    post:
      operationId: reload_plugin
      tags: [Node]
      summary: Stop a plugin and start it again
      description: 'The plugin reads its configuration anew. A plugin that is not active is refused.'
      parameters:
        - {name: name, in: path, required: true, description: 'Plugin name, with or without prefix.', schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The plugin runs again.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /luahook:
    get:
      operationId: list_scripts
      tags: [Node]
      summary: List the Lua scripts
      description: Those of this node, in the order in which they are called. Needs the plugin `lua_hook`.
      responses:
        '200':
          description: The scripts.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/Script'}}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /luahook/{action}:
    post:
      operationId: switch_script
      tags: [Node]
      summary: Load or unload a Lua script
      description: |
        `load` and `reload` read the file; if it is broken, what runs under its name goes on. `unload` holds until the
        plugin starts again. `disable` also renames `name.lua` to `name.lua.x`; `enable` renames it back and loads it.
        Each may be repeated. Needs the plugin `lua_hook`.
      parameters:
        - name: action
          in: path
          required: true
          description: What to do.
          schema: {$ref: '#/components/schemas/ScriptAction'}
        - name: script
          in: query
          required: true
          description: Name of the file, with or without `.lua`, and without a folder.
          schema: {type: string, minLength: 1}
      responses:
        '204': {description: It is in effect.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /auth/test:
    post:
      operationId: test_login
      tags: [Sessions]
      summary: Ask who would let a client in, and to which topic
      description: >-
        Each authenticator is asked in its order, and then each source of access rules, up to the one that decides. Nobody connects,
        and nothing is published. What a database or a service is asked is what a login would ask it.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/LoginTest'}}}
      responses:
        '200':
          description: What each has answered.
          content: {application/json: {schema: {$ref: '#/components/schemas/LoginTested'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /trace:
    get:
      operationId: trace
      tags: [Sessions]
      summary: Watch the packets of a client or a topic
      description: >-
        One JSON object for each packet, each on its own line, until the caller closes the connection or the time is over. With
        client and topic both have to match. Payloads are not shown. A caller that reads too slowly misses packets; how many is in
        `missed` of the next line.
      parameters:
        - {name: client_id, in: query, description: The client identifier., schema: {type: string}}
        - {name: topic, in: query, description: A topic filter., schema: {type: string}}
        - name: seconds
          in: query
          description: The longest time.
          schema: {type: integer, minimum: 1, maximum: 86400, default: 600}
        - name: file
          in: query
          description: 'Where the caller keeps the packets. The trace is listed with it then, and others can stop it.'
          schema: {type: string, minLength: 1, maxLength: 4096}
      responses:
        '200':
          description: The packets, one TracedPacket on each line.
          content: {application/x-ndjson: {schema: {$ref: '#/components/schemas/TracedPacket'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /traces:
    get:
      operationId: list_traces
      tags: [Sessions]
      summary: List the traces into files
      description: 'The traces that have named a file and still run, the oldest first.'
      responses:
        '200':
          description: The traces.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/RunningTrace'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
    delete:
      operationId: stop_traces
      tags: [Sessions]
      summary: Stop traces into files
      description: 'Ends the listed traces of exactly this client, or of exactly this filter.'
      parameters:
        - {name: client_id, in: query, description: The client identifier., schema: {type: string}}
        - {name: topic, in: query, description: The topic filter., schema: {type: string}}
      responses:
        '200':
          description: How many there were.
          content: {application/json: {schema: {$ref: '#/components/schemas/Counted'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}

  /listeners/{name}/stop:
    post:
      operationId: stop_listener
      tags: [Node]
      summary: Close an MQTT listener
      description: 'Nobody can connect to it any more; who is connected stays. It is open again after a restart of it or of the node.'
      parameters: [{$ref: '#/components/parameters/ListenerName'}]
      responses:
        '204': {description: The listener is closed.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /listeners/{name}/restart:
    post:
      operationId: restart_listener
      tags: [Node]
      summary: Open an MQTT listener anew
      description: 'Closes the listener if it is open, and opens it as it is configured. Who is connected stays.'
      parameters: [{$ref: '#/components/parameters/ListenerName'}]
      responses:
        '204': {description: The listener is open.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /retained:
    get:
      operationId: list_retained
      tags: [Retained]
      summary: List retained messages
      description: One page of the retained messages in the order of their topics. Payloads are not shown.
      parameters:
        - {name: offset, in: query, description: Rows to pass over., schema: {type: integer, minimum: 0, default: 0}}
        - {name: limit, in: query, description: Rows of the page., schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/RetainedPage'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
    delete:
      operationId: clean_retained
      tags: [Retained]
      summary: Forget retained messages
      description: 'Forgets the retained messages whose topics match the filter; `#` does not match topics below `$SYS/`.'
      parameters:
        - {name: filter, in: query, required: true, description: A topic filter., schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: How many there were.
          content: {application/json: {schema: {$ref: '#/components/schemas/Counted'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /store:
    get:
      operationId: store_status
      tags: [Node]
      summary: Show the store of sessions and messages
      description: >-
        What keeps durable sessions, their queues, retained and delayed messages: how safe an acknowledgement is, what it takes on
        the disk, and what it does. Metadata is not in it.
      responses:
        '200':
          description: The figures.
          content: {application/json: {schema: {$ref: '#/components/schemas/StoreStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}

  /backup:
    get:
      operationId: backup
      tags: [Metadata]
      summary: Copy the metadata
      description: >-
        A copy of all stored metadata: users, applications, bans, configuration, plugin states and credentials. It holds secrets:
        keep it as such.
      responses:
        '200':
          description: The backup.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /restore:
    post:
      operationId: restore
      tags: [Metadata]
      summary: Replace the metadata
      description: Replaces all stored metadata by a backup and puts it into effect. A file that is no backup changes nothing.
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '204': {description: The metadata is that of the backup.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /import:
    get:
      operationId: import_status
      tags: [Import]
      summary: Say how far a move has come
      description: >-
        The imported sessions that wait for their client, and what was adopted, for each node of the cluster.
      responses:
        '200':
          description: The state.
          content: {application/json: {schema: {$ref: '#/components/schemas/ImportStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /import/setup:
    post:
      operationId: import_setup
      tags: [Import]
      summary: Take over settings, files, access rules and plugins
      description: >-
        They hold on all nodes, beneath whatever a node is told in any other way, and are added to those of earlier calls.
        409, and nothing has changed, when one of them is not good or a member is of an older release.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ImportSetup'}}}
      responses:
        '200':
          description: What has become of each.
          content: {application/json: {schema: {$ref: '#/components/schemas/ImportNotes'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /import/batch:
    post:
      operationId: import_batch
      tags: [Import]
      summary: Take over users, sessions and messages
      description: >-
        Answers when they are on disk. It may be repeated: what was changed or removed here stays so. An item that is not good
        is left out and named. The body has 256 MiB at most.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ImportBatch'}}}
      responses:
        '200':
          description: What the node has of them.
          content: {application/json: {schema: {$ref: '#/components/schemas/ImportTallies'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster:
    get:
      operationId: cluster_status
      tags: [Cluster]
      summary: Show the cluster
      description: 'The members of the cluster as the node that answers knows them, who leads, and who is down since when.'
      responses:
        '200':
          description: The cluster.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/join:
    post:
      operationId: cluster_join
      tags: [Cluster]
      summary: Join the cluster of another node
      description: >-
        The node that is asked becomes a member of the cluster of the node that is named, and takes over the metadata of that cluster: its own
        are given up. When somebody has stored something in them, `force` has to say so. A node that is in a cluster with others has to leave it first.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ClusterJoin'}}}
      responses:
        '200':
          description: The node is a member.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/drain:
    post:
      operationId: cluster_drain
      tags: [Cluster]
      summary: Give the sessions to the other nodes
      description: >-
        For a node that is to leave, or to be stopped for longer. It refuses clients from now on, ends the connections that it has (0x9C, use another server), has the other
        nodes take its sessions and its delayed messages, and sends what still waits for them. It goes on until it is told to stop, the node leaves or its process ends; `drain` of the status
        says how far it is. Repeating it is harmless. It is refused where no other node runs.
      responses:
        '200':
          description: It has begun, or goes on.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: cluster_drain_stop
      tags: [Cluster]
      summary: Take clients again
      description: The sessions that other nodes have taken stay there until their clients come back.
      responses:
        '200':
          description: The node takes clients.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/leave:
    post:
      operationId: cluster_leave
      tags: [Cluster]
      summary: Leave the cluster
      description: >-
        The node that is asked hands over what it leads, is taken out of the cluster, and goes on as a cluster of one with empty metadata. It stays out, whatever
        discovery finds, until it is told to join. It is refused while the node has sessions, delayed messages, or messages for other nodes, unless `now` says that the
        cluster gives them up: drain it first.
      requestBody:
        content: {application/json: {schema: {$ref: '#/components/schemas/ClusterLeave'}}}
      responses:
        '200':
          description: The node is alone.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/members/{name}:
    delete:
      operationId: cluster_force_leave
      tags: [Cluster]
      summary: Take a dead node out of the cluster
      description: 'For a node that will not come back. One that runs is refused: it is to leave by itself.'
      parameters:
        - {name: name, in: path, required: true, description: Node name., schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The node is no member any more.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/recover:
    post:
      operationId: cluster_recover
      tags: [Cluster]
      summary: Make a cluster of this node alone
      description: >-
        For a cluster that has lost the majority of its voters for good. The node that is asked goes on alone with the metadata it has; the nodes
        that are lost must never come back with their data. While there is a leader it is refused.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ClusterRecover'}}}
      responses:
        '200':
          description: The node is alone and leads.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '409': {$ref: '#/components/responses/Refused'}

  /peer/state:
    get:
      operationId: peer_state
      tags: [Members]
      summary: Say how this node stands
      description: 'Asked every second by every other member, and by nodes that look for a cluster.'
      security: []
      responses:
        '200':
          description: The state.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerState'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/members:
    post:
      operationId: peer_admit
      tags: [Members]
      summary: Take a node into the cluster
      description: 'Answered by the leader, to which other nodes hand it on. Repeating it is harmless.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerAdmission'}}}
      responses:
        '204': {description: The node is a member.}
        '409': {$ref: '#/components/responses/Refused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/members/{id}:
    delete:
      operationId: peer_dismiss
      tags: [Members]
      summary: Take a node out of the cluster
      description: 'Answered by the leader, to which other nodes hand it on.'
      security: []
      parameters:
        - {name: id, in: path, required: true, description: Identity of the node., schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The node is no member.}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/commands:
    post:
      operationId: peer_command
      tags: [Members]
      summary: Apply a command to the metadata
      description: >-
        The leader applies a command that another node has encoded, and answers when it has. A repeated command is answered as the first time. 503 may
        be repeated after another leader is found.
      security: []
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '200':
          description: The command is applied.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerApplied'}}}
        '409': {$ref: '#/components/responses/Refused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/read_index:
    post:
      operationId: peer_read_index
      tags: [Members]
      summary: Say how far the metadata are
      description: 'The leader answers with an index of the log that has everything that was acknowledged before the call, after it made sure that it still leads.'
      security: []
      responses:
        '200':
          description: The index.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerIndex'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/node:
    get:
      operationId: peer_node
      tags: [Members]
      summary: Say what the lists of nodes show
      description: 'Facts and figures of the node.'
      security: []
      responses:
        '200':
          description: The node.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerNode'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/ask/{question}:
    post:
      operationId: peer_ask
      tags: [Members]
      summary: Ask a node about itself
      description: >-
        What the Lacewing API asks of every node, one question for each of its parts. Body and answer are JSON, as the question has them; 503 when the
        node is of a release that does not know it.
      security: []
      parameters:
        - {name: question, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '200':
          description: The answer.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/clients:
    get:
      operationId: peer_clients
      tags: [Members]
      summary: List the connections of this node
      description: By client identifier, bytewise. A limit of 0 asks for the length alone.
      security: []
      parameters:
        - {$ref: '#/components/parameters/PeerOffset'}
        - {$ref: '#/components/parameters/PeerLimit'}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerClientPage'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/client:
    get:
      operationId: peer_client
      tags: [Members]
      summary: Look a connection up
      description: One row, or none.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerClientID'}]
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerClient'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/kick:
    post:
      operationId: peer_kick
      tags: [Members]
      summary: Close a connection
      description: Answered when it is gone.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerClientName'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/clean_acl:
    post:
      operationId: peer_clean_acl
      tags: [Members]
      summary: Forget decisions about a topic
      description: Those that are remembered for one connection.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerTopic'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/sessions:
    get:
      operationId: peer_sessions
      tags: [Members]
      summary: List the sessions of this node
      description: By client identifier, bytewise. A limit of 0 asks for the length alone.
      security: []
      parameters:
        - {$ref: '#/components/parameters/PeerOffset'}
        - {$ref: '#/components/parameters/PeerLimit'}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerSessionPage'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/session:
    get:
      operationId: peer_session
      tags: [Members]
      summary: Look a session up
      description: One row, or none.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerClientID'}]
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerSession'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/subscriptions:
    get:
      operationId: peer_subscriptions
      tags: [Members]
      summary: List the subscriptions of this node
      description: By client identifier, then filter, bytewise. A limit of 0 asks for the length alone.
      security: []
      parameters:
        - {$ref: '#/components/parameters/PeerOffset'}
        - {$ref: '#/components/parameters/PeerLimit'}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerSubscriptionPage'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/subscriptions_of:
    get:
      operationId: peer_subscriptions_of
      tags: [Members]
      summary: List the subscriptions of a client
      description: By filter.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerClientID'}]
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerSubscription'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/subscribe:
    post:
      operationId: peer_subscribe
      tags: [Members]
      summary: Subscribe a session
      description: As if the client had asked, without an answer to the client.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerSubscribe'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/unsubscribe:
    post:
      operationId: peer_unsubscribe
      tags: [Members]
      summary: Take a subscription off a session
      description: A filter that the session does not have is success.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerTopic'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/routes:
    get:
      operationId: peer_routes
      tags: [Members]
      summary: List the filters that this node has subscribers for
      description: By filter, bytewise. A limit of 0 asks for the length alone.
      security: []
      parameters:
        - {$ref: '#/components/parameters/PeerOffset'}
        - {$ref: '#/components/parameters/PeerLimit'}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerRoutePage'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/routes_of:
    get:
      operationId: peer_routes_of
      tags: [Members]
      summary: Look a filter up
      description: Exactly this filter, nothing is matched.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerFilter'}]
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {type: string}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/publish:
    post:
      operationId: peer_publish
      tags: [Members]
      summary: Publish a message from this node
      description: Answered when it is stored, for QoS 1 and 2.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMessage'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugins:
    get:
      operationId: peer_plugins
      tags: [Members]
      summary: List the plugins of this node
      description: What is built, by name.
      security: []
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerPlugin'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugins/load:
    post:
      operationId: peer_plugin_load
      tags: [Members]
      summary: Start a plugin
      description: Answered when it is in effect and recorded.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerPluginName'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugins/unload:
    post:
      operationId: peer_plugin_unload
      tags: [Members]
      summary: Stop a plugin
      description: Answered when it is in effect and recorded.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerPluginName'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugin_config:
    get:
      operationId: peer_plugin_config
      tags: [Members]
      summary: Show the configuration of a plugin
      description: The keys as its file would have them.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerPluginParam'}]
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerPluginSetting'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}
    put:
      operationId: peer_set_plugin_config
      tags: [Members]
      summary: Replace the configuration of a plugin
      description: The whole set; an active plugin has taken it when the call is answered.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerPluginConfig'}}}
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/listeners:
    get:
      operationId: peer_listeners
      tags: [Members]
      summary: List what is open
      description: HTTP listeners included.
      security: []
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerListener'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/metrics:
    get:
      operationId: peer_metrics
      tags: [Members]
      summary: Show the counters
      description: Since the start of the node.
      security: []
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerCounters'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/stats:
    get:
      operationId: peer_stats
      tags: [Members]
      summary: Show the gauges
      description: With their high-water marks.
      security: []
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerCounters'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/settings:
    get:
      operationId: peer_settings
      tags: [Members]
      summary: List the hot configuration in effect
      description: As a version of the API shows it.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerAPIVersion'}]
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerSetting'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/reconfigure:
    post:
      operationId: peer_reconfigure
      tags: [Members]
      summary: Put the stored configuration into effect
      description: With everything that was stored before the call.
      security: []
      responses:
        '204': {description: It is done.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/storage:
    get:
      operationId: peer_storage
      tags: [Members]
      summary: Show the store of sessions and messages
      description: Its figures.
      security: []
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerStorage'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/alarms:
    get:
      operationId: peer_alarms
      tags: [Members]
      summary: List what is raised
      description: Alarms of this node, by identifier.
      security: []
      responses:
        '200':
          description: What there is.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerAlarm'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/homes/claims:
    post:
      operationId: peer_homes_claim
      tags: [Members]
      summary: Claim client identifiers
      description: >-
        Asked of the owner of their shards by a node at which these clients connect. A repeated claim is answered as the first time. 503 may be repeated, maybe
        at another owner.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerHomeClaims'}}}
      responses:
        '200':
          description: 'What each claim came to, in their order.'
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerHomeGrants'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/homes/reports:
    post:
      operationId: peer_homes_report
      tags: [Members]
      summary: Tell what has become of clients
      description: 'Sent until it is taken; repeating it is harmless.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerHomeReports'}}}
      responses:
        '204': {description: It is noted.}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/homes/pull:
    post:
      operationId: peer_homes_pull
      tags: [Members]
      summary: List the clients of shards
      description: 'Asked by the owner or keeper of shards that are new to it: what this node has of them, page by page.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerHomePull'}}}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerHomePage'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/moves/begin:
    post:
      operationId: peer_move_begin
      tags: [Members]
      summary: Begin to move a session
      description: 'Asked of the node that has it: its connection ends, and what it consists of is told.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveRequest'}}}
      responses:
        '200':
          description: 'The session, or that there is none.'
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveState'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/moves/adopt:
    post:
      operationId: peer_move_adopt
      tags: [Members]
      summary: Take sessions
      description: 'The node that asks is to go, and gives its sessions away. Those of clients that have gone elsewhere meanwhile stay there.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerAdoption'}}}
      responses:
        '200':
          description: What it came to.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerAdopted'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/moves/commit:
    post:
      operationId: peer_move_commit
      tags: [Members]
      summary: Give a session up
      description: 'The session is at the node that asks from then on. Repeating it is harmless.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveCommit'}}}
      responses:
        '200':
          description: What it came to.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveResult'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

components:
  securitySchemes:
    adminUser: {type: http, scheme: basic, description: Name and password of an admin user.}

  parameters:
    ListenerName:
      name: name
      in: path
      required: true
      description: 'Type and name as the status shows them, `mqtt:tcp external`, or type and address or port, `mqtt:tcp 1883`.'
      schema: {type: string, minLength: 1}
    PeerOffset: {name: offset, in: query, required: true, description: Rows to pass over., schema: {type: integer, minimum: 0}}
    PeerLimit: {name: limit, in: query, required: true, description: Rows of the page., schema: {type: integer, minimum: 0, maximum: 1000000}}
    PeerClientID: {name: client_id, in: query, required: true, description: The client identifier., schema: {type: string}}
    PeerFilter: {name: filter, in: query, required: true, description: A topic filter., schema: {type: string}}
    PeerPluginParam: {name: plugin, in: query, required: true, description: 'Plugin name, with or without prefix.', schema: {type: string}}
    PeerAPIVersion: {name: api, in: query, required: true, description: 'The version of the API, 2 or 3.', schema: {type: integer, minimum: 2, maximum: 3}}

  responses:
    Unauthorized:
      description: No credentials, or wrong ones.
      content: {text/plain: {schema: {type: string}}}
    NotFound:
      description: There is no such thing.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Refused:
      description: It cannot be done; nothing has changed but what the message names.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    PeerRefused:
      description: It cannot be done; what is wrong is in words that the node that asks knows.
      content: {application/json: {schema: {$ref: '#/components/schemas/PeerFailure'}}}
    Unavailable:
      description: It cannot be done now; another node, or this one later, can do it.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  schemas:
    Failure:
      type: object
      required: [message]
      properties:
        message: {type: string}

    ScriptAction:
      type: string
      enum: [load, unload, reload, enable, disable]
      x-enum-varnames: [LoadScript, UnloadScript, ReloadScript, EnableScript, DisableScript]

    Script:
      type: object
      required: [name, file, state, hooks, calls, failures]
      properties:
        name: {type: string, description: Without `.lua`.}
        file: {type: string, description: Its path on the node.}
        state:
          type: string
          enum: [loaded, unloaded, disabled, broken]
          x-enum-varnames: [ScriptLoaded, ScriptUnloaded, ScriptDisabled, ScriptBroken]
        hooks: {type: array, items: {type: string}, description: The functions that are called.}
        calls: {type: integer, format: int64, description: Since it was loaded.}
        failures: {type: integer, format: int64, description: 'Calls that failed, in the log or not.'}
        error: {type: string, description: 'The latest, with file and line.'}

    NewPassword:
      type: object
      required: [password]
      properties:
        password: {type: string, minLength: 1, format: password}

    LoginTest:
      type: object
      required: [client_id]
      properties:
        client_id: {type: string}
        username: {type: string, description: Without it the client gives no name.}
        password: {type: string, format: password, description: Without it the client gives no password.}
        topic: {type: string, description: 'A topic, or a filter to subscribe to, that the access rules are asked about.'}
        address: {type: string, description: 'IP address of the client, which rules may be about.', default: 127.0.0.1}

    LoginTested:
      type: object
      required: [allowed, superuser, login]
      properties:
        allowed: {type: boolean, description: Whether the client may connect.}
        superuser: {type: boolean, description: Whether no access rule holds for it.}
        login: {type: array, items: {$ref: '#/components/schemas/AccessAnswer'}}
        publish: {$ref: '#/components/schemas/TopicTested'}
        subscribe: {$ref: '#/components/schemas/TopicTested'}

    TopicTested:
      type: object
      required: [allowed, answers]
      properties:
        allowed: {type: boolean}
        answers: {type: array, items: {$ref: '#/components/schemas/AccessAnswer'}}

    AccessAnswer:
      type: object
      required: [by, answer, milliseconds]
      properties:
        by: {type: string, description: 'Who has answered: a plugin, the ACL file, the rules of a token, or the setting that holds when nobody decides.'}
        answer: {type: string, enum: [allow, deny, ignore]}
        why: {type: string}
        milliseconds: {type: number}

    PluginList:
      type: array
      items: {$ref: '#/components/schemas/BuiltPlugin'}

    BuiltPlugin:
      type: object
      required: [name, description, active]
      properties:
        name: {type: string}
        description: {type: string}
        active: {type: boolean}
        auth_order:
          type: integer
          minimum: 1
          description: 'Place among the active plugins that are asked about a client: 1 is asked first. Plugins that are not asked have none.'
        away:
          type: array
          description: 'What the plugin needs and has not, such as its database. Missing when all is well.'
          items: {$ref: '#/components/schemas/PluginNeed'}

    PluginNeed:
      type: object
      required: [what, since, why]
      properties:
        what: {type: string, example: 'MySQL server 10.0.0.1:3306'}
        since: {type: string, format: date-time}
        why: {type: string, description: 'The latest error, without secrets.', example: 'dial tcp 10.0.0.1:3306: connection refused'}

    NodeStatus:
      type: object
      required: [node, version, compatible, go, uptime_seconds, data_dir, descriptors, cores, memory, listeners]
      properties:
        node: {type: string, example: emqx@127.0.0.1}
        version: {type: string, description: Release of Lacewing., example: 0.1.0}
        compatible: {type: string, description: Releases whose APIs are spoken., example: '2.3.11, 3.0.1'}
        go: {type: string, description: 'Go release, system and architecture.', example: go1.26.8 linux/amd64}
        uptime_seconds: {type: integer, format: int64}
        data_dir: {type: string}
        descriptors: {type: integer, format: int64, description: 'Limit of open files and sockets, 0 if unknown.'}
        cores: {type: number, format: double, description: 'Processors, by quota where there is one.'}
        memory: {type: integer, format: int64, description: 'Bytes of memory, by limit where there is one; 0 if unknown.'}
        listeners: {type: array, items: {$ref: '#/components/schemas/OpenListener'}}

    StoreStatus:
      type: object
      required:
        [durability, promise, bytes, max_bytes, live_bytes, segments, staged, committed, commits, changes, committed_bytes, syncs,
         sync_seconds, rewritten_bytes, faults, group_p50, group_p99, commit_p50_seconds, commit_p99_seconds]
      properties:
        durability: {type: string, enum: [fsync, interval, 'off']}
        promise: {type: string, description: What an acknowledged message survives with it.}
        error: {type: string, description: 'Why new messages that have to be stored are refused; absent while they are not.'}
        bytes: {type: integer, format: int64, description: Size of its files.}
        max_bytes: {type: integer, format: int64, description: 'Limit of it, 0 for none.'}
        live_bytes: {type: integer, format: int64, description: 'What still holds, estimated.'}
        segments: {type: integer, description: Files.}
        staged: {type: integer, format: int64, description: Bytes of all changes so far.}
        committed: {type: integer, format: int64, description: Of these what is committed.}
        commits: {type: integer, format: int64, description: Groups of changes written since the start.}
        changes: {type: integer, format: int64, description: Changes in them.}
        committed_bytes: {type: integer, format: int64}
        syncs: {type: integer, format: int64, description: Times that the disk was made to keep what was written.}
        sync_seconds: {type: number, format: double, description: Time spent in them.}
        rewritten_bytes: {type: integer, format: int64, description: Written again to free older files.}
        faults: {type: integer, format: int64, description: Writes and syncs that failed.}
        group_p50: {type: number, format: double, description: 'Changes in a group, median, to a power of two.'}
        group_p99: {type: number, format: double}
        commit_p50_seconds: {type: number, format: double, description: 'From the first change of a group to its commit, median, to a power of two.'}
        commit_p99_seconds: {type: number, format: double}

    OpenListener:
      type: object
      required: [name, address]
      properties:
        name: {type: string, example: 'mqtt:tcp external'}
        address: {type: string, example: '0.0.0.0:1883'}

    VM:
      type: object
      required: [memory, scheduler]
      properties:
        memory:
          type: object
          description: Bytes.
          required: [process, used, heap, stacks, released, total, objects, next_collect, collections, pause_seconds]
          properties:
            process: {type: integer, format: int64, description: 'Resident size of the process, 0 if unknown.'}
            used: {type: integer, format: int64, description: Objects that live or are not collected yet.}
            heap: {type: integer, format: int64}
            stacks: {type: integer, format: int64}
            released: {type: integer, format: int64, description: Given back to the system.}
            total: {type: integer, format: int64, description: What the runtime has from the system.}
            objects: {type: integer, format: int64}
            next_collect: {type: integer, format: int64, description: Heap size at which garbage is collected next.}
            collections: {type: integer, format: int64}
            pause_seconds: {type: number, format: double, description: All pauses together.}
            last_collected: {type: string, format: date-time}
        scheduler:
          type: object
          required: [goroutines, threads, processors, latency_p50_seconds, latency_p99_seconds]
          properties:
            goroutines: {type: integer}
            threads: {type: integer}
            processors: {type: integer}
            latency_p50_seconds: {type: number, format: double, description: 'How long goroutines waited to run, since the start.'}
            latency_p99_seconds: {type: number, format: double}

    Collected:
      type: object
      required: [freed_bytes]
      properties:
        freed_bytes: {type: integer, format: int64}

    Counted:
      type: object
      required: [count]
      properties:
        count: {type: integer}

    Reloaded:
      type: object
      required: [reloaded]
      properties:
        reloaded: {type: array, items: {type: string}, description: What was reloaded.}
        acl: {$ref: '#/components/schemas/AclFile'}

    AclFile:
      type: object
      description: The ACL file that was reloaded.
      required: [file, rules]
      properties:
        file: {type: string, description: Absolute path on the node.}
        rules: {type: integer, description: Number of rules in the file.}

    EffectiveConfig:
      type: object
      required: [key, value, origin, source, hot]
      properties:
        key: {type: string}
        value: {type: string}
        origin: {type: string, enum: [default, file, environment, flag, cluster, plugin, node]}
        source: {type: string, description: 'Where exactly, such as a file and its line; empty for defaults.'}
        hot: {type: boolean, description: Whether a change takes effect at once.}
        about: {type: string, description: What it does., x-go-type-skip-optional-pointer: true}
        app: {type: string, description: 'The application under which the REST API v3 changes it; absent where only a file can.', x-go-type-skip-optional-pointer: true}
        words: {type: array, description: 'What it may be, where these are words.', items: {type: string}, x-go-type-skip-optional-pointer: true}

    TracedPacket:
      type: object
      required: [at, client_id, peer, direction, type]
      properties:
        at: {type: string, format: date-time}
        client_id: {type: string}
        peer: {type: string}
        direction: {type: string, enum: [in, out]}
        type: {type: string, example: PUBLISH}
        packet_id: {type: integer}
        qos: {type: integer}
        retain: {type: boolean}
        dup: {type: boolean}
        topic: {type: string}
        size: {type: integer, description: Bytes of the payload.}
        code: {type: integer, description: Reason code.}
        missed: {type: integer, format: int64, description: Packets since the line before that were not shown.}

    RunningTrace:
      type: object
      required: [file, since]
      properties:
        client_id: {type: string, x-go-type-skip-optional-pointer: true}
        topic: {type: string, x-go-type-skip-optional-pointer: true}
        file: {type: string, description: 'On the machine of the caller.'}
        since: {type: string, format: date-time}

    RetainedPage:
      type: object
      required: [total, items]
      properties:
        total: {type: integer}
        items: {type: array, items: {$ref: '#/components/schemas/RetainedMessage'}}

    RetainedMessage:
      type: object
      required: [topic, qos, size, from, at]
      properties:
        topic: {type: string}
        qos: {type: integer}
        size: {type: integer}
        from: {type: string, description: Client identifier of the publisher.}
        at: {type: string, format: date-time}

    ImportStatus:
      type: object
      required: [nodes, silent]
      properties:
        nodes: {type: array, items: {$ref: '#/components/schemas/ImportNode'}}
        silent: {type: array, items: {type: string}, description: 'Members that have not answered.'}

    ImportNode:
      type: object
      required: [node, adopts, bridges, awaited, names, adopted_sessions, adopted_messages, adopt_failures]
      properties:
        node: {type: string}
        adopts: {type: boolean, description: 'Whether adopt.from is set.'}
        bridges: {type: array, items: {type: string}, description: 'The client ids that its own bridges have at their far ends.'}
        awaited: {type: integer, description: 'Imported sessions whose client has not come.'}
        names: {type: array, items: {type: string}, description: 'Some of their client ids.'}
        adopted_sessions: {type: integer, format: int64, description: 'Since the node was started.'}
        adopted_messages: {type: integer, format: int64}
        adopt_failures: {type: integer, format: int64}

    ImportSetup:
      type: object
      properties:
        check: {type: boolean, description: 'Only say whether it would be refused.', x-go-type-skip-optional-pointer: true}
        settings: {type: object, additionalProperties: {type: string}, x-go-type-skip-optional-pointer: true}
        files: {type: object, additionalProperties: {type: string, format: byte}, description: 'By the keys that name them.', x-go-type-skip-optional-pointer: true}
        rules: {type: string, description: 'A whole acl.conf.', x-go-type-skip-optional-pointer: true}
        first_rules: {type: string, description: 'Asked before those, or before the rules of the node.', x-go-type-skip-optional-pointer: true}
        plugins: {type: array, items: {type: string}, description: 'In the order of loading.', x-go-type-skip-optional-pointer: true}

    ImportNotes:
      type: array
      items: {$ref: '#/components/schemas/ImportNote'}

    ImportNote:
      type: object
      required: [node, name, state]
      properties:
        node: {type: string}
        name: {type: string, description: 'A key or a plugin; mqtt.acl_file for the rules; empty for all.'}
        state: {$ref: '#/components/schemas/ImportState'}
        why: {type: string, x-go-type-skip-optional-pointer: true}
        todo: {type: string, x-go-type-skip-optional-pointer: true}

    ImportState:
      type: string
      description: 'In effect; in effect after a restart; the node keeps its own; it has not come.'
      enum: [holds, waits, kept, failed]
      x-enum-varnames: [ImportHolds, ImportWaits, ImportKept, ImportFailed]

    ImportBatch:
      type: object
      properties:
        again: {type: boolean, description: 'Also bring what came before and is not here any more.', x-go-type-skip-optional-pointer: true}
        users: {type: array, items: {$ref: '#/components/schemas/ImportUser'}, x-go-type-skip-optional-pointer: true}
        admins: {type: array, items: {$ref: '#/components/schemas/ImportAdmin'}, x-go-type-skip-optional-pointer: true}
        applications: {type: array, items: {$ref: '#/components/schemas/ImportApplication'}, x-go-type-skip-optional-pointer: true}
        bans: {type: array, items: {$ref: '#/components/schemas/ImportBan'}, x-go-type-skip-optional-pointer: true}
        retained: {type: array, items: {$ref: '#/components/schemas/ImportMessage'}, x-go-type-skip-optional-pointer: true}
        sessions: {type: array, items: {$ref: '#/components/schemas/ImportSession'}, x-go-type-skip-optional-pointer: true}
        delayed: {type: array, items: {$ref: '#/components/schemas/ImportDelayed'}, x-go-type-skip-optional-pointer: true}

    ImportPassword:
      type: object
      required: [algo, hash]
      properties:
        algo: {type: string, description: 'plain, md5, sha, sha256, sha512, sha512-suffix, pbkdf2-sha512, argon2id or bcrypt.'}
        salt: {type: string, format: byte, x-go-type-skip-optional-pointer: true}
        hash: {type: string, format: byte}
        iterations: {type: integer, x-go-type-skip-optional-pointer: true}

    ImportUser:
      type: object
      required: [plugin, name, password]
      properties:
        plugin: {type: string, description: 'auth_username or auth_clientid.'}
        name: {type: string}
        password: {$ref: '#/components/schemas/ImportPassword'}

    ImportAdmin:
      type: object
      required: [name, password]
      properties:
        name: {type: string}
        tags: {type: string, x-go-type-skip-optional-pointer: true}
        password: {$ref: '#/components/schemas/ImportPassword'}

    ImportApplication:
      type: object
      required: [id, secret, status]
      properties:
        id: {type: string}
        secret: {type: string}
        name: {type: string, x-go-type-skip-optional-pointer: true}
        desc: {type: string, x-go-type-skip-optional-pointer: true}
        status: {type: boolean}
        expired: {type: integer, format: int64, description: 'Unix seconds.', x-go-type-skip-optional-pointer: true}

    ImportBan:
      type: object
      required: [as, who]
      properties:
        as: {type: string, description: 'client_id, username or ip_address.'}
        who: {type: string}
        reason: {type: string, x-go-type-skip-optional-pointer: true}
        by: {type: string, x-go-type-skip-optional-pointer: true}
        desc: {type: string, x-go-type-skip-optional-pointer: true}
        until: {type: integer, format: int64, description: 'Unix seconds.', x-go-type-skip-optional-pointer: true}

    ImportMessage:
      type: object
      required: [topic]
      properties:
        topic: {type: string}
        payload: {type: string, format: byte, x-go-type-skip-optional-pointer: true}
        qos: {type: integer, format: uint8, maximum: 2, x-go-type-skip-optional-pointer: true}
        retain: {type: boolean, x-go-type-skip-optional-pointer: true}
        at: {type: string, format: date-time}
        expiry: {type: integer, format: uint32, description: 'Seconds from at.'}
        from: {type: string, x-go-type-skip-optional-pointer: true}
        username: {type: string}
        properties: {type: string, format: byte, description: 'Of MQTT 5.0, as on the wire.', x-go-type-skip-optional-pointer: true}

    ImportSession:
      type: object
      required: [client_id]
      properties:
        client_id: {type: string}
        username: {type: string, x-go-type-skip-optional-pointer: true}
        ends: {type: string, format: date-time}
        subscriptions: {type: array, items: {$ref: '#/components/schemas/ImportSubscription'}, x-go-type-skip-optional-pointer: true}
        queue: {type: array, items: {$ref: '#/components/schemas/ImportMessage'}, x-go-type-skip-optional-pointer: true}

    ImportSubscription:
      type: object
      required: [filter]
      properties:
        filter: {type: string}
        share: {type: string, x-go-type-skip-optional-pointer: true}
        qos: {type: integer, format: uint8, maximum: 2, x-go-type-skip-optional-pointer: true}
        no_local: {type: boolean, x-go-type-skip-optional-pointer: true}
        retain_as_published: {type: boolean, x-go-type-skip-optional-pointer: true}
        retain_handling: {type: integer, format: uint8, maximum: 2, x-go-type-skip-optional-pointer: true}
        id: {type: integer, format: uint32, x-go-type-skip-optional-pointer: true}

    ImportDelayed:
      type: object
      required: [due, message]
      properties:
        due: {type: string, format: date-time}
        twin: {type: integer, description: 'Tells apart those of the same time, topic and payload.', x-go-type-skip-optional-pointer: true}
        message: {$ref: '#/components/schemas/ImportMessage'}

    ImportTallies:
      type: object
      description: 'By the names of the lists of a batch, and subscriptions and queued.'
      additionalProperties: {$ref: '#/components/schemas/ImportTally'}

    ImportTally:
      type: object
      required: [here, kept]
      properties:
        here: {type: integer, description: 'The node has them.'}
        kept: {type: integer, description: 'The node has something newer or of its own, or their time is over.'}
        kept_names: {type: array, items: {type: string}, description: 'Some of those.', x-go-type-skip-optional-pointer: true}
        faults: {type: array, items: {type: string}, description: 'Why some of the others have not come.', x-go-type-skip-optional-pointer: true}

    ClusterStatus:
      type: object
      required: [cluster, node, discovery, state, members]
      properties:
        cluster: {type: string, description: Name of the cluster., example: emqxcl}
        node: {type: string, description: The node that answers.}
        discovery: {type: string, enum: [manual, static, dns]}
        state:
          type: string
          enum: [member, waiting, joining, removed]
          description: >-
            Whether the node is a member of a cluster, waits for the nodes to form one with, joins one, or was taken out of one.
        leader: {type: string, description: 'Name of the node that leads; absent while there is none.'}
        note: {type: string, description: 'What the node waits for, if it does.'}
        drain: {$ref: '#/components/schemas/ClusterDrain'}
        members: {type: array, items: {$ref: '#/components/schemas/ClusterMember'}}

    ClusterMember:
      type: object
      required: [id, name, address, version, level, role, running]
      properties:
        id: {type: string, description: 'Identity of the node, made at its first start.'}
        name: {type: string, example: emqx@10.0.0.1}
        address: {type: string, description: Of its cluster port., example: '10.0.0.1:5370'}
        version: {type: string, description: Release of Lacewing.}
        level: {type: integer, description: Of the features that it knows.}
        role: {type: string, enum: [leader, voter, follower], description: A follower has the metadata and no vote.}
        running: {type: boolean}
        link:
          type: string
          enum: [up, late, down]
          description: >-
            Whether messages cross between it and the node that answers, which has no such row for itself. Late is a node that
            acknowledges too slowly for a SUBACK to wait for it.
        down_since: {type: string, format: date-time, description: When the node was last heard of.}
        joined: {type: string, format: date-time}

    ClusterJoin:
      type: object
      required: [node]
      properties:
        node: {type: string, minLength: 1, description: 'A node of the cluster, name@host, or the address of its cluster port, host:port.', example: emqx@10.0.0.1}
        force: {type: boolean, default: false, description: Give up what is stored here.}

    ClusterDrain:
      type: object
      description: How far a node is that gives its sessions to others; absent while it does not.
      required: [since, done, sessions, messages, delayed]
      properties:
        since: {type: string, format: date-time}
        done: {type: boolean, description: Nothing is left here.}
        sessions: {type: integer, description: Sessions that are still here.}
        messages: {type: integer, description: 'Messages that wait here for other nodes, and sessions that have gone whose messages still come by way of here.'}
        delayed: {type: integer, description: 'Messages of the plugin delayed_publish that wait for their time here. Another node gets them and publishes them when they are due; while a member is of a release that does not know of that they stay, and are published by this node alone once it has left.'}
        note: {type: string, description: What hinders it.}

    ClusterLeave:
      type: object
      properties:
        now: {type: boolean, default: false, description: 'Sessions and messages that are here are not waited for: the cluster gives them up.'}

    ClusterRecover:
      type: object
      required: [force]
      properties:
        force: {type: boolean, description: Has to be true.}

    PeerState:
      type: object
      required: [id, name, address, version, level, member, empty, roll, applied, you]
      properties:
        id: {type: string}
        name: {type: string}
        address: {type: string}
        version: {type: string}
        level: {type: integer}
        member: {type: boolean, description: 'It is in a cluster, if only of its own.'}
        empty: {type: boolean, description: It has nothing of any cluster on disk.}
        leader: {type: string, description: Identity of the leader that it knows.}
        roll: {type: string, description: 'With whom it would form a cluster, as a hash; empty when it would with nobody.'}
        applied: {type: integer, format: int64, description: How far it has come in the log.}
        you: {type: boolean, description: The node that asks is a member of the same cluster.}
        boot: {type: string, description: Names the process; absent while it does not serve clients yet.}
        heard_ms: {type: integer, format: int64, description: 'How long ago the node that asks has answered this one, milliseconds; absent when it has not.'}
        marks: {type: integer, format: int64, description: Epoch of the marks that it knows.}

    PeerFence:
      type: object
      description: 'Orders the claims to a client identifier.'
      required: [epoch, count]
      properties:
        epoch: {type: integer, format: int64, minimum: 0}
        count: {type: integer, format: int64, minimum: 0}

    PeerHomeClaims:
      type: object
      required: [epoch, claims]
      properties:
        epoch: {type: integer, format: int64, description: Of the marks by which the owner was chosen.}
        claims: {type: array, maxItems: 256, items: {$ref: '#/components/schemas/PeerHomeClaim'}}

    PeerHomeClaim:
      type: object
      required: [client_id, token]
      properties:
        client_id: {type: string}
        token: {type: string, description: 'Names the claim; the same when it is repeated.'}

    PeerHomeGrants:
      type: object
      required: [grants]
      properties:
        grants: {type: array, items: {$ref: '#/components/schemas/PeerHomeGrant'}}

    PeerHomeGrant:
      type: object
      required: [state]
      properties:
        state: {type: string, enum: [granted, busy, refused]}
        fence: {$ref: '#/components/schemas/PeerFence'}
        holder: {type: string, description: Identity of the node that has the session so far., x-go-type-skip-optional-pointer: true}
        held: {$ref: '#/components/schemas/PeerFence'}
        lost: {type: boolean, description: The holder is down., x-go-type-skip-optional-pointer: true}

    PeerHomeReports:
      type: object
      required: [epoch, reports]
      properties:
        epoch: {type: integer, format: int64}
        again: {type: boolean, description: 'Reports were lost: the node has to be asked for all of its clients again.', x-go-type-skip-optional-pointer: true}
        reports: {type: array, maxItems: 1024, items: {$ref: '#/components/schemas/PeerHomeReport'}}

    PeerAdoption:
      type: object
      required: [clients]
      properties:
        clients: {type: array, maxItems: 1000, items: {type: string}, description: Identifiers of the clients whose sessions are to be taken from the node that asks.}

    PeerAdopted:
      type: object
      required: [left]
      properties:
        left: {type: array, items: {type: string}, description: Those that could not be taken now.}

    PeerHomeReport:
      type: object
      required: [kind, client_id, fence]
      properties:
        kind:
          type: string
          enum: [coming, have, gone, left, lost, discard, publish, drop]
          description: >-
            coming: the client is about to be let in, and leaves this will, from feature level 3 on; have: the client is here; gone: its session has ended; left: the claim came to nothing; lost: the client of a node that is
            down, from who has kept it so far. From an owner: discard: the session is elsewhere since; publish, drop: what
            is to become of the will that the session had before a restart.
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        will: {$ref: '#/components/schemas/PeerWill'}
        will_at: {type: integer, format: int64, description: 'When the will is due, nanoseconds since the epoch; 0 while the client is connected.', x-go-type-skip-optional-pointer: true}
        home: {type: string, description: 'Of lost: identity of the node that is down.', x-go-type-skip-optional-pointer: true}
        since: {type: integer, format: int64, description: 'Of lost: which life of it.', x-go-type-skip-optional-pointer: true}
        boot: {type: string, description: 'Of lost: its process.', x-go-type-skip-optional-pointer: true}

    PeerHomePull:
      type: object
      required: [epoch, shards]
      properties:
        epoch: {type: integer, format: int64}
        shards: {type: string, format: byte, description: 'A bit for each of the 1024 shards.'}
        from: {type: string, description: Where the page begins; absent at first., x-go-type-skip-optional-pointer: true}

    PeerHomePage:
      type: object
      required: [rows]
      properties:
        rows: {type: array, items: {$ref: '#/components/schemas/PeerHomeRow'}}
        moved:
          type: array
          description: Clients whose sessions have moved away and may still have messages on their way here.
          items: {$ref: '#/components/schemas/PeerHomeMoved'}
          x-go-type-skip-optional-pointer: true
        next: {type: string, description: Where the next page begins; absent at the end., x-go-type-skip-optional-pointer: true}

    PeerHomeMoved:
      type: object
      required: [client_id, fence, to]
      properties:
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        to: {type: string, description: Identity of the node that the session has moved to.}

    PeerHomeRow:
      type: object
      required: [client_id, fence]
      properties:
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        will: {$ref: '#/components/schemas/PeerWill'}
        will_at: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        held: {type: boolean, description: The session had a will before a restart and waits to be told what becomes of it., x-go-type-skip-optional-pointer: true}

    PeerWill:
      type: object
      required: [topic, payload, qos, retain]
      properties:
        topic: {type: string}
        payload: {type: string, format: byte}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        delay: {type: integer, format: int64, description: Seconds., x-go-type-skip-optional-pointer: true}
        expiry: {type: integer, format: int64, description: 'Message expiry interval, seconds.'}
        properties: {type: string, format: byte, x-go-type-skip-optional-pointer: true}
        from: {type: string, x-go-type-skip-optional-pointer: true}
        username: {type: string}
        author: {$ref: '#/components/schemas/PeerAuthor'}

    PeerAuthor:
      type: object
      description: Who leaves a will, for the access rules.
      required: [client_id, peer, local, protocol_name, version, connected_at]
      properties:
        client_id: {type: string}
        username: {type: string}
        peer: {type: string}
        local: {type: string}
        clean_start: {type: boolean, x-go-type-skip-optional-pointer: true}
        protocol_name: {type: string}
        version: {type: integer}
        keep_alive: {type: integer, x-go-type-skip-optional-pointer: true}
        connected_at: {type: string, format: date-time}
        zone: {type: string, x-go-type-skip-optional-pointer: true}
        listener: {type: string, x-go-type-skip-optional-pointer: true}
        protocol: {type: string, x-go-type-skip-optional-pointer: true}
        mountpoint: {type: string, x-go-type-skip-optional-pointer: true}
        superuser: {type: boolean, x-go-type-skip-optional-pointer: true}
        bridge: {type: boolean, x-go-type-skip-optional-pointer: true}

    PeerMoveRequest:
      type: object
      required: [client_id, fence]
      properties:
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        end: {type: boolean, description: The session is not to go on., x-go-type-skip-optional-pointer: true}
        username: {type: string, description: 'Username of the client that asks, empty if it has none. Absent if no client asks.'}
        same_user_only: {type: boolean, description: The zone of that client rejects it if the session belongs to another user., x-go-type-skip-optional-pointer: true}

    PeerMoveState:
      type: object
      required: [found]
      properties:
        found: {type: boolean}
        rejected: {type: boolean, description: The session belongs to another user and is unchanged., x-go-type-skip-optional-pointer: true}
        moved: {type: string, description: Identity of the node that it has moved to already., x-go-type-skip-optional-pointer: true}
        username: {type: string}
        clean_start: {type: boolean, x-go-type-skip-optional-pointer: true}
        created_at: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        expiry: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        seq: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        zone: {type: string, x-go-type-skip-optional-pointer: true}
        expire_in: {type: integer, format: int64, description: 'Nanoseconds until it ends if its client does not come; absent: not known.', x-go-type-skip-optional-pointer: true}
        will: {$ref: '#/components/schemas/PeerWill'}
        will_in: {type: integer, format: int64, description: Nanoseconds until the will is due., x-go-type-skip-optional-pointer: true}
        subscriptions: {type: array, items: {$ref: '#/components/schemas/PeerMoveSubscription'}, x-go-type-skip-optional-pointer: true}
        releases: {type: array, items: {$ref: '#/components/schemas/PeerMoveRelease'}, x-go-type-skip-optional-pointer: true}

    PeerMoveSubscription:
      type: object
      required: [filter, qos]
      properties:
        filter: {type: string}
        share: {type: string, x-go-type-skip-optional-pointer: true}
        qos: {type: integer, minimum: 0, maximum: 2}
        no_local: {type: boolean, x-go-type-skip-optional-pointer: true}
        retain_as_published: {type: boolean, x-go-type-skip-optional-pointer: true}
        retain_handling: {type: integer, minimum: 0, maximum: 2, x-go-type-skip-optional-pointer: true}
        id: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        given: {type: string, description: 'It is still to be given the retained messages of the topics behind this one, in the order of their names; absent: none.'}

    PeerMoveRelease:
      type: object
      required: [id, at]
      properties:
        id: {type: integer}
        at: {type: integer, format: int64}

    PeerMoveCommit:
      type: object
      required: [client_id, fence, token, nodes]
      properties:
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        token: {type: string, description: Names the move.}
        nodes: {type: array, items: {type: string}, description: Identities of all nodes that the one that asks has links to.}

    PeerMoveResult:
      type: object
      properties:
        done: {type: boolean, x-go-type-skip-optional-pointer: true}
        except: {type: array, items: {type: string}, x-go-type-skip-optional-pointer: true}

    PeerAdmission:
      type: object
      required: [id, name, address, version, level]
      properties:
        id: {type: string, minLength: 1}
        name: {type: string, minLength: 1}
        address: {type: string, minLength: 1}
        version: {type: string}
        level: {type: integer}
        check: {type: boolean, default: false, description: Only say whether it would be taken in.}

    PeerApplied:
      type: object
      required: [index, outcome]
      properties:
        index: {type: integer, format: int64, description: Where the command stands in the log.}
        outcome: {type: integer, description: '0 done, 1 exists, 2 not found, 3 too many.'}

    PeerIndex:
      type: object
      required: [index]
      properties:
        index: {type: integer, format: int64}

    PeerNode:
      type: object
      required: [name, release, uptime_seconds, now, memory_total, memory_used, tasks, max_files, clients, load1, load5, load15]
      properties:
        name: {type: string}
        release: {type: string}
        uptime_seconds: {type: integer, format: int64}
        now: {type: string, format: date-time}
        memory_total: {type: integer, format: int64}
        memory_used: {type: integer, format: int64}
        tasks: {type: integer}
        max_files: {type: integer, format: int64}
        clients: {type: integer}
        load1: {type: number, format: double}
        load5: {type: number, format: double}
        load15: {type: number, format: double}

    PeerFailure:
      type: object
      required: [kind, message]
      properties:
        kind: {type: string, description: 'What went wrong, a word.'}
        message: {type: string}
        subject: {type: string, description: 'What it is about.'}

    PeerClientPage:
      type: object
      required: [total, items]
      properties:
        total: {type: integer, description: Rows of the whole list.}
        items: {type: array, items: {$ref: '#/components/schemas/PeerClient'}}

    PeerClient:
      type: object
      required: [id, username, peer, clean_start, protocol, version, keep_alive, connected_at, zone, superuser, bridge]
      properties:
        id: {type: string}
        username: {type: string}
        peer: {type: string, description: 'Address and port.'}
        clean_start: {type: boolean}
        protocol: {type: string}
        version: {type: integer}
        keep_alive: {type: integer}
        connected_at: {type: string, format: date-time}
        zone: {type: string}
        mountpoint: {type: string}
        superuser: {type: boolean}
        bridge: {type: boolean}
        peer_cert: {type: string}
        will_topic: {type: string}
        traffic: {$ref: '#/components/schemas/PeerTraffic'}

    PeerTraffic:
      type: object
      description: What a connection has carried. Nodes of 0.1 do not say.
      required: [bytes_received, packets_received, messages_received, bytes_sent, packets_sent, messages_sent, bytes_waiting]
      properties:
        bytes_received: {type: integer, format: int64}
        packets_received: {type: integer, format: int64}
        messages_received: {type: integer, format: int64}
        bytes_sent: {type: integer, format: int64}
        packets_sent: {type: integer, format: int64}
        messages_sent: {type: integer, format: int64}
        bytes_waiting: {type: integer, format: int64}

    PeerSessionPage:
      type: object
      required: [total, items]
      properties:
        total: {type: integer, description: Rows of the whole list.}
        items: {type: array, items: {$ref: '#/components/schemas/PeerSession'}}

    PeerSession:
      type: object
      required:
        [client_id, username, clean_start, connected, expiry, created_at, subscriptions, max_subscriptions, inflight,
         max_inflight, queue, max_queue, dropped, awaiting_rel, max_awaiting_rel, awaiting_ack, awaiting_comp, delivered, enqueued]
      properties:
        client_id: {type: string}
        username: {type: string}
        clean_start: {type: boolean}
        connected: {type: boolean}
        expiry: {type: integer, format: int64, description: 'Seconds.'}
        created_at: {type: string, format: date-time}
        subscriptions: {type: integer}
        max_subscriptions: {type: integer}
        inflight: {type: integer}
        max_inflight: {type: integer}
        queue: {type: integer}
        max_queue: {type: integer}
        dropped: {type: integer, format: int64}
        awaiting_rel: {type: integer}
        max_awaiting_rel: {type: integer}
        awaiting_ack: {type: integer}
        awaiting_comp: {type: integer}
        delivered: {type: integer, format: int64}
        enqueued: {type: integer, format: int64}

    PeerSubscriptionPage:
      type: object
      required: [total, items]
      properties:
        total: {type: integer, description: Rows of the whole list.}
        items: {type: array, items: {$ref: '#/components/schemas/PeerSubscription'}}

    PeerSubscription:
      type: object
      required: [client_id, topic, qos]
      properties:
        client_id: {type: string}
        topic: {type: string}
        qos: {type: integer}

    PeerRoutePage:
      type: object
      required: [total, items]
      properties:
        total: {type: integer, description: Rows of the whole list.}
        items: {type: array, items: {type: string}}

    PeerClientName:
      type: object
      required: [client_id]
      properties:
        client_id: {type: string}

    PeerTopic:
      type: object
      required: [client_id, topic]
      properties:
        client_id: {type: string}
        topic: {type: string}

    PeerSubscribe:
      type: object
      required: [client_id, topic, qos]
      properties:
        client_id: {type: string}
        topic: {type: string}
        qos: {type: integer, minimum: 0, maximum: 2}

    PeerMessage:
      type: object
      required: [topic, payload, qos, retain, from]
      properties:
        topic: {type: string}
        payload: {type: string, format: byte}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        from: {type: string, description: 'A label of the sender.'}

    PeerListing:
      type: object
      required: [version, description]
      properties:
        version: {type: string}
        description: {type: string}

    PeerPlugin:
      type: object
      required: [name, active]
      properties:
        name: {type: string, description: 'Without prefix.'}
        active: {type: boolean}
        v2: {$ref: '#/components/schemas/PeerListing'}
        v3: {$ref: '#/components/schemas/PeerListing'}

    PeerPluginName:
      type: object
      required: [plugin]
      properties:
        plugin: {type: string, description: 'With or without prefix.'}

    PeerPluginSetting:
      type: object
      required: [key, value, desc, required]
      properties:
        key: {type: string}
        value: {type: string}
        desc: {type: string}
        required: {type: boolean}

    PeerPluginConfig:
      type: object
      required: [plugin, settings]
      properties:
        plugin: {type: string}
        settings: {type: object, additionalProperties: {type: string}}

    PeerListener:
      type: object
      required: [service, protocol, address, acceptors, max_connections, connections]
      properties:
        service: {type: string, description: 'api or dashboard, empty for MQTT.'}
        protocol: {type: string}
        address: {type: string}
        acceptors: {type: integer}
        max_connections: {type: integer}
        connections: {type: integer}
        shutdowns: {type: object, additionalProperties: {type: integer, format: int64}, description: Closed connections by reason.}

    PeerCounters:
      type: object
      additionalProperties: {type: integer, format: int64}

    PeerSetting:
      type: object
      required: [key, value, datatype, app]
      properties:
        key: {type: string}
        value: {type: string}
        datatype: {type: string}
        app: {type: string}

    PeerDistribution:
      type: object
      required: [counts, sum]
      properties:
        counts: {type: array, items: {type: integer, format: int64}, description: 'By powers of two.'}
        sum: {type: integer, format: int64}

    PeerStorage:
      type: object
      required:
        [durability, promise, bytes, max_bytes, live_bytes, segments, staged, committed,
         commits, changes, committed_bytes, syncs, sync_nanoseconds, rewritten_bytes, faults, group_sizes, commit_times]
      properties:
        durability: {type: string}
        promise: {type: string}
        fault: {type: string}
        bytes: {type: integer, format: int64}
        max_bytes: {type: integer, format: int64}
        live_bytes: {type: integer, format: int64}
        segments: {type: integer}
        staged: {type: integer, format: int64}
        committed: {type: integer, format: int64}
        commits: {type: integer, format: int64}
        changes: {type: integer, format: int64}
        committed_bytes: {type: integer, format: int64}
        syncs: {type: integer, format: int64}
        sync_nanoseconds: {type: integer, format: int64}
        rewritten_bytes: {type: integer, format: int64}
        faults: {type: integer, format: int64}
        group_sizes: {$ref: '#/components/schemas/PeerDistribution'}
        commit_times: {$ref: '#/components/schemas/PeerDistribution'}

    PeerAlarm:
      type: object
      required: [id, severity, title, summary, at]
      properties:
        id: {type: string}
        severity: {type: string}
        title: {type: string}
        summary: {type: string}
        at: {type: string, format: date-time}

openapi: '3.0.3'

info:
  title: Lacewing node API
  version: '1.0.0'
  license: {name: Apache-2.0}
  description: |
    Operations on a single node that the EMQ-compatible APIs do not offer. `lacewing ctl` is a client of this API.

    The API is served to admin users on the dashboard listener. It is also served without credentials on the control socket in the node's data directory, which only the node's operating system user can open. Errors have the body `{"message": ...}`.

    Besides the responses that it lists, any operation can return 415 for a JSON body with another content type, 429 after too many failed logins, 500, and 503 while the node is stopping or the cluster has no leader.

servers:
  - {url: /api/node, description: 'The listener that served this document: dashboard (18083) or the control socket.'}

tags:
  - {name: Node, description: The process and its machine.}
  - {name: Configuration, description: 'Settings with their origins, and reloading files.'}
  - {name: Sessions, description: Sessions and their packets.}
  - {name: Retained, description: Retained messages.}
  - {name: Metadata, description: Backup and restore of the replicated metadata.}
  - {name: Import, description: Data that `lacewing migrate` imports from another broker.}
  - {name: Cluster, description: Cluster membership.}
  - name: Members
    description: >-
      Internal calls between cluster members. They are served only on the cluster port, where each connection must prove
      that it knows the cluster cookie. The calls under `/peer/homes` and `/peer/moves` go from one home to another. The
      headers `Lacewing-From-Home` and `Lacewing-To-Home` name the two homes, and default to the nodes' own homes.
      `Lacewing-Term` is the Raft term of the calling home. A call with an outdated term, or for a home that the node
      does not host, fails with 503.

security: [{adminUser: []}]

# The limit of a request body in bytes, for the calls between members. Other calls have only the limit that they declare.
x-max-open-body: 134217728

# Every operation can give these responses, so the operations do not repeat them.
x-common-responses:
  '415': {$ref: '#/components/responses/NotJSON'}
  '429': {$ref: '#/components/responses/TooMany'}
  '500': {$ref: '#/components/responses/Internal'}
  '503': {$ref: '#/components/responses/NotNow'}

paths:
  /status:
    get:
      operationId: node_status
      x-required-role: viewer
      x-health: true
      tags: [Node]
      summary: Get the node's status
      description: "Returns the node's name, version, uptime, addresses, detected resource limits and listeners."
      responses:
        '200':
          description: The node.
          content: {application/json: {schema: {$ref: '#/components/schemas/NodeStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /vm:
    get:
      operationId: vm
      x-required-role: viewer
      tags: [Node]
      summary: Get Go runtime statistics
      description: >-
        Returns memory, goroutine and scheduler statistics. Fails with 409 unless the `recon` plugin is active.
      responses:
        '200':
          description: The statistics.
          content: {application/json: {schema: {$ref: '#/components/schemas/VM'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /vm/gc:
    post:
      operationId: vm_collect
      x-required-role: admin
      tags: [Node]
      summary: Collect garbage
      description: >-
        Runs the garbage collector and returns unused memory to the operating system. Fails with 409 unless the `recon`
        plugin is active.
      responses:
        '200':
          description: The amount of memory freed.
          content: {application/json: {schema: {$ref: '#/components/schemas/Collected'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /vm/profiles/{name}:
    get:
      operationId: vm_profile
      x-required-role: admin
      x-audit: always
      tags: [Node]
      summary: Take a profile
      description: >-
        Profiles the running process. The `cpu` profile runs for the given number of seconds, and the others are
        snapshots. Fails with 409 if the `recon` plugin is not active or another CPU profile is running.
      parameters:
        - name: name
          in: path
          required: true
          schema: {type: string, enum: [cpu, heap, allocs, goroutine, block, mutex, threadcreate]}
        - name: seconds
          in: query
          description: 'Duration of a CPU profile, in seconds.'
          schema: {type: integer, minimum: 1, maximum: 60, default: 10}
        - name: debug
          in: query
          description: '0 for the binary format of `go tool pprof`, 1 or 2 for text.'
          schema: {type: integer, minimum: 0, maximum: 2, default: 0}
      responses:
        '200':
          description: The profile.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /reload:
    post:
      operationId: reload
      x-required-role: admin
      tags: [Configuration]
      summary: Reload files
      description: >-
        Reloads the named files on this node: the ACL file, the listeners' certificates or the configuration file. By
        default it reloads the ACL file and the certificates, as SIGHUP does. A file is rejected if it is invalid or
        would need a restart. An ACL file is also rejected if it is missing or has lost all of its rules. The previous
        version of a rejected file stays in use, and the other files are still reloaded. On a node that never had an ACL
        file, `acl` is rejected if it is the only name, and otherwise omitted from the response.
      parameters:
        - name: what
          in: query
          description: What to reload.
          explode: true
          schema: {type: array, items: {type: string, enum: [acl, certificates, configuration]}}
      responses:
        '200':
          description: The files that were reloaded.
          content: {application/json: {schema: {$ref: '#/components/schemas/Reloaded'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /certificates/replace:
    post:
      operationId: replace_certificates
      x-required-role: admin
      tags: [Configuration]
      summary: Replace the automatic certificates
      description: >-
        Orders the certificates for `acme.domains` with new keys, for the whole cluster, and waits until they are issued.
        If an order fails or takes too long, the request is refused, and the leader keeps trying.
      parameters:
        - name: revoke
          in: query
          description: Revoke the current certificates first, as having compromised keys. If that fails, no key is replaced.
          schema: {type: boolean, default: false}
      responses:
        '204': {description: The new certificates were issued.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /configs:
    get:
      operationId: effective_configs
      x-required-role: viewer
      tags: [Configuration]
      summary: List all settings and their origins
      description: Returns every configuration key with its effective value. Secrets are masked.
      responses:
        '200':
          description: The values.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/EffectiveConfig'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /sessions/{client_id}:
    delete:
      operationId: drop_session
      x-required-role: operator
      tags: [Sessions]
      summary: Delete a session
      description: >-
        Disconnects the client if it is connected, and deletes its session with its subscriptions and queued messages.
      parameters:
        - {name: client_id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The session was deleted.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /users/{name}/password:
    put:
      operationId: set_password
      x-required-role: admin
      tags: [Metadata]
      summary: Set the password of an admin user
      description: Resets a forgotten password. The old password is not required.
      parameters:
        - {name: name, in: path, required: true, schema: {type: string, minLength: 1}}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/NewPassword'}}}
      responses:
        '204': {description: The password is set.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /plugins:
    get:
      operationId: list_plugins
      x-required-role: viewer
      tags: [Node]
      summary: List the plugins
      description: >-
        Returns every plugin in this build, sorted by name and prefixed with `emqx_`. Each row includes the plugin's
        position in the authentication order and any unavailable dependencies.
      responses:
        '200':
          description: The plugins.
          content: {application/json: {schema: {$ref: '#/components/schemas/PluginList'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /plugins/{name}/reload:
    post:
      operationId: reload_plugin
      x-required-role: admin
      tags: [Node]
      summary: Restart a plugin
      description: The plugin reloads its configuration. The request is rejected if the plugin is not active.
      parameters:
        - {name: name, in: path, required: true, description: 'Plugin name, with or without prefix.', schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The plugin was restarted.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /luahook:
    get:
      operationId: list_scripts
      x-required-role: viewer
      tags: [Node]
      summary: List the Lua scripts
      description: Returns this node's scripts in the order in which they are called. Requires the `lua_hook` plugin.
      responses:
        '200':
          description: The scripts.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/Script'}}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /luahook/{action}:
    post:
      operationId: switch_script
      x-required-role: admin
      tags: [Node]
      summary: Load or unload a Lua script
      description: >-
        `load` and `reload` read the script's file. If the file has an error, the previous version keeps running.
        `unload` lasts until the plugin restarts. `disable` also renames `name.lua` to `name.lua.x`, and `enable`
        renames it back and loads it. Every action is idempotent. Requires the `lua_hook` plugin.
      parameters:
        - name: action
          in: path
          required: true
          description: The action.
          schema: {$ref: '#/components/schemas/ScriptAction'}
        - name: script
          in: query
          required: true
          description: File name without a directory. The `.lua` suffix is optional.
          schema: {type: string, minLength: 1}
      responses:
        '204': {description: The action was applied.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /auth/test:
    post:
      operationId: test_login
      x-required-role: operator
      x-audit: coalesce
      tags: [Sessions]
      summary: Test a login and topic access
      description: >-
        Runs the authenticators in order, then the ACL sources, until one decides. No client connects and nothing is
        published. Databases and external services receive the same queries as for a real login.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/LoginTest'}}}
      responses:
        '200':
          description: The decision of each authenticator and ACL source.
          content: {application/json: {schema: {$ref: '#/components/schemas/LoginTested'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /trace:
    get:
      operationId: trace
      x-required-role: operator
      x-redact: false
      x-audit: always
      tags: [Sessions]
      summary: Trace the packets of a client or topic
      description: >-
        Streams one JSON object per line for each packet, until the caller disconnects or the time limit is reached. If
        both a client and a topic are given, a packet must match both. Payloads are not included. If the caller reads
        too slowly, packets are skipped and counted in `missed` on the next line.
      parameters:
        - {name: client_id, in: query, description: The client ID., schema: {type: string}}
        - {name: topic, in: query, description: A topic filter., schema: {type: string}}
        - name: seconds
          in: query
          description: Time limit in seconds.
          schema: {type: integer, minimum: 1, maximum: 86400, default: 600}
        - name: file
          in: query
          description: >-
            The file to which the caller writes the trace. A trace with a file appears in the list of traces and can be
            stopped by other callers.
          schema: {type: string, minLength: 1, maxLength: 4096}
      responses:
        '200':
          description: 'The packets, one per line. The schema describes the sequence of lines as an array.'
          content: {application/x-ndjson: {schema: {type: array, items: {$ref: '#/components/schemas/TracedPacket'}}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /traces:
    get:
      operationId: list_traces
      x-required-role: viewer
      x-redact: false
      tags: [Sessions]
      summary: List file traces
      description: 'Returns the running traces that have a file, oldest first.'
      responses:
        '200':
          description: The traces.
          content:
            application/json:
              schema: {type: array, items: {$ref: '#/components/schemas/RunningTrace'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    delete:
      operationId: stop_traces
      x-required-role: operator
      tags: [Sessions]
      summary: Stop file traces
      description: Stops the file traces for exactly this client ID or filter.
      parameters:
        - {name: client_id, in: query, description: The client ID., schema: {type: string}}
        - {name: topic, in: query, description: The topic filter., schema: {type: string}}
      responses:
        '200':
          description: The number of items affected.
          content: {application/json: {schema: {$ref: '#/components/schemas/Counted'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}

  /listeners/{name}/stop:
    post:
      operationId: stop_listener
      x-required-role: operator
      tags: [Node]
      summary: Stop an MQTT listener
      description: >-
        The listener stops accepting connections, and existing connections stay open. It opens again when it or the node
        is restarted.
      parameters: [{$ref: '#/components/parameters/ListenerName'}]
      responses:
        '204': {description: The listener is closed.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /listeners/{name}/restart:
    post:
      operationId: restart_listener
      x-required-role: operator
      tags: [Node]
      summary: Restart an MQTT listener
      description: >-
        Closes the listener if it is open, then opens it with its current configuration. Existing connections stay open.
      parameters: [{$ref: '#/components/parameters/ListenerName'}]
      responses:
        '204': {description: The listener is open.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /retained:
    get:
      operationId: list_retained
      x-required-role: viewer
      x-redact: false
      tags: [Retained]
      summary: List retained messages
      description: 'Returns one page of retained messages, sorted by topic. Payloads are not included.'
      parameters:
        - {name: offset, in: query, description: Number of rows to skip., schema: {type: integer, minimum: 0, default: 0}}
        - {name: limit, in: query, description: Maximum number of rows., schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
      responses:
        '200':
          description: The page.
          content: {application/json: {schema: {$ref: '#/components/schemas/RetainedPage'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
    delete:
      operationId: clean_retained
      x-required-role: operator
      tags: [Retained]
      summary: Delete retained messages
      description: >-
        Deletes the retained messages whose topics match the filter. `#` does not match topics under `$SYS/`.
      parameters:
        - {name: filter, in: query, required: true, description: A topic filter., schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: The number of items affected.
          content: {application/json: {schema: {$ref: '#/components/schemas/Counted'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /store:
    get:
      operationId: store_status
      x-required-role: viewer
      tags: [Node]
      summary: Get statistics of the message store
      description: >-
        Returns the durability mode, disk usage and activity of the store that holds persistent sessions, their queues,
        and retained and delayed messages. Metadata is stored separately.
      responses:
        '200':
          description: The statistics.
          content: {application/json: {schema: {$ref: '#/components/schemas/StoreStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}

  /backup:
    get:
      operationId: backup
      x-required-role: admin
      x-audit: always
      tags: [Metadata]
      summary: Back up the metadata
      description: >-
        Returns a backup of all metadata: admin users, API keys, bans, settings, plugin states and credentials. The
        backup contains secrets, so store it securely.
      responses:
        '200':
          description: The backup.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /restore:
    post:
      operationId: restore
      x-required-role: admin
      x-max-body: 1073741824
      tags: [Metadata]
      summary: Restore the metadata
      description: >-
        Replaces all metadata with a backup and applies it. An invalid file changes nothing. In a cluster, send the
        request to the leader; any other node rejects it and names the leader.
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '204': {description: The metadata was restored.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /restore/full:
    post:
      operationId: restore_full
      x-required-role: admin
      tags: [Metadata]
      summary: Restore a full backup
      description: >-
        Restores a file from `POST /backup` of the Lacewing API on the whole cluster, which may have any number of nodes.
        Any node accepts the request. The file is verified first, so an invalid file changes nothing. All metadata is
        replaced, and clients are disconnected and rejected until the restore is complete.
      parameters:
        - name: replace
          in: query
          description: 'Delete the sessions and messages that the cluster has. Otherwise the cluster must be empty.'
          schema: {type: boolean, default: false}
        - name: resume_bridges
          in: query
          description: >-
            Let the bridges take over the sessions that the original cluster has at their remote brokers. Use it only if that
            cluster is gone. Otherwise a bridge gets a new client ID, or is stopped if it has a fixed one.
          schema: {type: boolean, default: false}
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '200':
          description: The backup is restored and persisted.
          content: {application/json: {schema: {$ref: '#/components/schemas/RestoredBackup'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409':
          description: The restore was rejected or has failed. The message says whether anything has changed.
          content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}

  /restore/accept:
    post:
      operationId: accept_restore
      x-required-role: admin
      tags: [Metadata]
      summary: Accept an incomplete restore
      description: >-
        After a full restore was interrupted, all nodes reject clients. This operation makes them accept clients with the
        data that has been restored. Clients whose sessions are missing get empty ones.
      responses:
        '204': {description: The nodes accept clients.}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /import:
    get:
      operationId: import_status
      x-required-role: viewer
      tags: [Import]
      summary: Get the progress of a migration
      description: >-
        Returns, for each node, the imported sessions whose clients have not connected yet and what has been adopted
        from the old broker.
      responses:
        '200':
          description: The state.
          content: {application/json: {schema: {$ref: '#/components/schemas/ImportStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /import/setup:
    post:
      operationId: import_setup
      x-required-role: admin
      x-max-body: 268435456
      tags: [Import]
      summary: 'Import settings, files, access rules and plugins'
      description: >-
        The imported settings apply to all nodes with the lowest precedence, and are added to those of earlier requests.
        If any item is invalid or a member runs an older release, the request fails with 409 and changes nothing.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ImportSetup'}}}
      responses:
        '200':
          description: The outcome for each item.
          content: {application/json: {schema: {$ref: '#/components/schemas/ImportNotes'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /import/batch:
    post:
      operationId: import_batch
      x-required-role: admin
      x-max-body: 268435456
      tags: [Import]
      summary: 'Import users, sessions and messages'
      description: >-
        Responds once the data is on disk. The request can be repeated: items that were changed or deleted here since
        are not overwritten. Invalid items are skipped and reported. The body is limited to 256 MiB.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ImportBatch'}}}
      responses:
        '200':
          description: The outcome for each kind of item.
          content: {application/json: {schema: {$ref: '#/components/schemas/ImportTallies'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster:
    get:
      operationId: cluster_status
      x-required-role: viewer
      x-health: true
      tags: [Cluster]
      summary: Get the cluster's status
      description: >-
        Returns the members as this node sees them, including the leader and how long any member has been down, and
        the state of replication. The node does not contact other nodes to answer.
      responses:
        '200':
          description: The cluster.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/join:
    post:
      operationId: cluster_join
      x-required-role: admin
      x-untimed: true
      x-audit: request
      tags: [Cluster]
      summary: Join a cluster
      description: >-
        This node joins the cluster of the named node and replaces its own metadata with the cluster's. If its own
        metadata has been changed, `force` is required. A node that shares a cluster with other nodes must leave that
        cluster first.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ClusterJoin'}}}
      responses:
        '200':
          description: The node is a member.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/drain:
    post:
      operationId: cluster_drain
      x-required-role: operator
      x-untimed: true
      tags: [Cluster]
      summary: Drain this node
      description: >-
        Prepares the node for leaving the cluster or for a long stop. The node rejects new clients, disconnects the
        current ones with reason code 0x9C (Use another server), moves its sessions and delayed messages to the other
        nodes, and delivers the messages queued for those nodes. Draining continues until it is stopped, the node
        leaves, or the process exits. The `drain` field of the status shows the progress. The request is idempotent, and
        is rejected if no other node serves clients.
      responses:
        '200':
          description: The drain has started or is in progress.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}
    delete:
      operationId: cluster_drain_stop
      x-required-role: operator
      x-untimed: true
      tags: [Cluster]
      summary: Stop draining a node
      description: Sessions that have already moved stay on their new nodes until their clients reconnect.
      responses:
        '200':
          description: The node accepts clients.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/leave:
    post:
      operationId: cluster_leave
      x-required-role: admin
      x-untimed: true
      x-audit: request
      x-audit-first: true
      tags: [Cluster]
      summary: Leave the cluster
      description: >-
        This node hands over leadership if it has it, and leaves the cluster. It then serves no clients until it joins a
        cluster or becomes a standalone broker. Drain the node first: the request is
        rejected while the node has sessions, delayed messages or messages for other nodes, unless `now` is set to
        abandon them.
      requestBody:
        content: {application/json: {schema: {$ref: '#/components/schemas/ClusterLeave'}}}
      responses:
        '200':
          description: The node has left the cluster.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/members/{name}:
    delete:
      operationId: cluster_force_leave
      x-required-role: admin
      x-untimed: true
      tags: [Cluster]
      summary: Remove a dead node from the cluster
      description: >-
        Removes a node that will not return. The request is rejected for a running node, which must leave by itself.
      parameters:
        - {name: name, in: path, required: true, description: Node name., schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The node is no longer a member.}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/standalone:
    post:
      operationId: cluster_standalone
      x-required-role: admin
      x-untimed: true
      tags: [Cluster]
      summary: Turn a retired node into a standalone broker
      description: >-
        A node that has left its cluster or was removed serves clients again, with the users, bans, access rules and
        settings that the cluster had then. Its bridge plugin is unloaded. Such a node accepts the request only on its control socket.
      responses:
        '200':
          description: The node is the only member and the leader or, after `undo`, is no longer retired.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /cluster/recover:
    post:
      operationId: cluster_recover
      x-required-role: admin
      x-untimed: true
      x-audit: request
      tags: [Cluster]
      summary: Recover from a lost quorum
      description: >-
        Use this when a cluster has permanently lost its quorum. This node continues as a single-node cluster with the
        metadata that it has. The lost nodes must never return with their old data. The request is rejected while this
        node, or a member that it can reach, has a leader. It is also rejected while a quorum is running, which includes
        members that refuse this node's cookie or certificate.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/ClusterRecover'}}}
      responses:
        '200':
          description: The node is the only member and the leader.
          content: {application/json: {schema: {$ref: '#/components/schemas/ClusterStatus'}}}
        '400': {$ref: '#/components/responses/Wrong'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Refused'}

  /peer/state:
    get:
      operationId: peer_state
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Get this node's membership state
      description: >-
        Every other member calls this once a second as a heartbeat. Nodes that are looking for a cluster call it too.
      security: []
      responses:
        '200':
          description: The state.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerState'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/members:
    post:
      operationId: peer_admit
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Add a node to the cluster
      description: Other nodes forward the request to the leader. It is idempotent.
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
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Remove a node from the cluster
      description: Other nodes forward the request to the leader.
      security: []
      parameters:
        - {name: id, in: path, required: true, description: Node ID., schema: {type: string, minLength: 1}}
      responses:
        '204': {description: The node is not a member.}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/commands:
    post:
      operationId: peer_command
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Apply a command to the metadata
      description: >-
        The leader applies a command that another node has encoded, then responds. A repeated command gets the same
        response as the first time. After a 503, the caller may retry with the new leader.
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
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Get the read index
      description: >-
        The leader confirms its leadership, then returns a log index that covers every write acknowledged before the
        request.
      security: []
      responses:
        '200':
          description: The index.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerIndex'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/node:
    get:
      operationId: peer_node
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Get this node's information
      description: Returns the node's version and resource usage.
      security: []
      responses:
        '200':
          description: The node.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerNode'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/ask/{question}:
    post:
      operationId: peer_ask
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Run a named query on this node
      description: >-
        The Lacewing API collects its results from the nodes with these queries. The request and response bodies are
        JSON whose format depends on the query. A node whose release lacks the query responds with 503.
      security: []
      parameters:
        - {name: question, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        '200':
          description: The result.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/clients:
    get:
      operationId: peer_clients
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the connections of this node
      description: Sorted bytewise by client ID. A limit of 0 returns only the total.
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
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Look up a connection
      description: Returns zero or one rows.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerClientID'}]
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerClient'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/kick:
    post:
      operationId: peer_kick
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Close a connection
      description: Responds once the connection is closed.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerClientName'}}}
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/clean_acl:
    post:
      operationId: peer_clean_acl
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Drop cached ACL decisions
      description: Drops one connection's cached decisions for a topic.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerTopic'}}}
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/sessions:
    get:
      operationId: peer_sessions
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the sessions of this node
      description: Sorted bytewise by client ID. A limit of 0 returns only the total.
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
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Look up a session
      description: Returns zero or one rows.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerClientID'}]
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerSession'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/subscriptions:
    get:
      operationId: peer_subscriptions
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the subscriptions of this node
      description: 'Sorted bytewise by client ID, then by filter. A limit of 0 returns only the total.'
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
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the subscriptions of a client
      description: Sorted by filter.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerClientID'}]
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerSubscription'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/subscribe:
    post:
      operationId: peer_subscribe
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Add a subscription to a session
      description: 'Has the same effect as a SUBSCRIBE from the client, but sends no SUBACK.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerSubscribe'}}}
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/unsubscribe:
    post:
      operationId: peer_unsubscribe
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Remove a subscription from a session
      description: Succeeds even if the session does not have the subscription.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerTopic'}}}
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/routes:
    get:
      operationId: peer_routes
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the filters that this node has subscribers for
      description: Sorted bytewise by filter. A limit of 0 returns only the total.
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
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Look up a route
      description: Returns the route for exactly this filter. Wildcards are not expanded.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerFilter'}]
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {type: string}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/publish:
    post:
      operationId: peer_publish
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Publish a message from this node
      description: 'For QoS 1 and 2, responds once the message is stored.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMessage'}}}
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugins:
    get:
      operationId: peer_plugins
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the plugins of this node
      description: 'Returns the built-in plugins, sorted by name.'
      security: []
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerPlugin'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugins/load:
    post:
      operationId: peer_plugin_load
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Start a plugin
      description: Responds once the change is applied and stored.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerPluginName'}}}
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugins/unload:
    post:
      operationId: peer_plugin_unload
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Stop a plugin
      description: Responds once the change is applied and stored.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerPluginName'}}}
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/plugin_config:
    get:
      operationId: peer_plugin_config
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Show the configuration of a plugin
      description: Returns the settings as they would appear in the plugin's configuration file.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerPluginParam'}]
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerPluginSetting'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/listeners:
    get:
      operationId: peer_listeners
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the open listeners
      description: Includes the HTTP listeners.
      security: []
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerListener'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/metrics:
    get:
      operationId: peer_metrics
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Show the counters
      description: The counters start at zero when the node starts.
      security: []
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerCounters'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/stats:
    get:
      operationId: peer_stats
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Show the gauges
      description: Includes their high-water marks.
      security: []
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerCounters'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/settings:
    get:
      operationId: peer_settings
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the runtime-changeable settings
      description: Uses the key names of the given API version.
      security: []
      parameters: [{$ref: '#/components/parameters/PeerAPIVersion'}]
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerSetting'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/reconfigure:
    post:
      operationId: peer_reconfigure
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Apply the stored configuration
      description: Includes every change that was stored before the request.
      security: []
      responses:
        '204': {description: The action was applied.}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/storage:
    get:
      operationId: peer_storage
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Get statistics of the message store
      description: Returns the statistics of the session and message store.
      security: []
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerStorage'}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/alarms:
    get:
      operationId: peer_alarms
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List the active alarms
      description: "Returns this node's alarms, sorted by ID."
      security: []
      responses:
        '200':
          description: The result.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/PeerAlarm'}}}}
        '409': {$ref: '#/components/responses/PeerRefused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/homes/pull:
    post:
      operationId: peer_homes_pull
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: List this node's clients in the given shards
      description: 'A new owner or backup owner of registry shards uses this to fetch their entries, page by page.'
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
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Begin a session move
      description: >-
        Sent to the node that has the session. That node closes the client's connection and returns the session's state.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveRequest'}}}
      responses:
        '200':
          description: "The session's state, or an indication that there is no session."
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveState'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/moves/adopt:
    post:
      operationId: peer_move_adopt
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Adopt sessions from a draining node
      description: >-
        The draining node asks this node to take over its sessions. Sessions whose clients have since connected to
        another node stay there.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerAdoption'}}}
      responses:
        '200':
          description: The outcome.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerAdopted'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/moves/commit:
    post:
      operationId: peer_move_commit
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Commit a session move
      description: 'From now on, the session belongs to the calling node. The request is idempotent.'
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveCommit'}}}
      responses:
        '200':
          description: The outcome.
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveResult'}}}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/moves/begin_batch:
    post:
      operationId: peer_move_begin_batch
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Begin the moves of several sessions
      description: >-
        Has the effect of `peer_move_begin` for each session, but waits for the journal only once. A release without
        this operation responds with 404, and the caller then moves the sessions one by one.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveRequests'}}}
      responses:
        '200':
          description: 'The state of each session, in request order.'
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveOffers'}}}
        '409': {$ref: '#/components/responses/Refused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/moves/commit_batch:
    post:
      operationId: peer_move_commit_batch
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Commit the moves of several sessions
      description: >-
        Has the effect of `peer_move_commit` for each session, but waits for the journal only once. The request is
        idempotent.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveCommits'}}}
      responses:
        '200':
          description: 'The outcome of each move, in request order.'
          content: {application/json: {schema: {$ref: '#/components/schemas/PeerMoveResults'}}}
        '409': {$ref: '#/components/responses/Refused'}
        '503': {$ref: '#/components/responses/Unavailable'}

  /peer/pages:
    post:
      operationId: peer_pages
      x-lacewing-listeners: [cluster]
      tags: [Members]
      summary: Read lent pages, or ask which of them are still needed
      description: >-
        When a session moves, the messages that it has queued on disk stay on the old node until the new one has copied
        them. The two engines encode the request and the response themselves, as `engine/design/PAGING.md` describes.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/PeerPagesRequest'}}}
      responses:
        '200':
          description: The engine's response.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '503': {$ref: '#/components/responses/Unavailable'}

components:
  securitySchemes:
    adminUser: {type: http, scheme: basic, description: Name and password of an admin user.}

  parameters:
    ListenerName:
      name: name
      in: path
      required: true
      description: >-
        The listener's type and name as shown in the status, such as `mqtt:tcp external`, or its type and address or
        port, such as `mqtt:tcp 1883`.
      schema: {type: string, minLength: 1}
    PeerOffset: {name: offset, in: query, required: true, description: Number of rows to skip., schema: {type: integer, minimum: 0}}
    PeerLimit: {name: limit, in: query, required: true, description: Maximum number of rows., schema: {type: integer, minimum: 0, maximum: 1000000}}
    PeerClientID: {name: client_id, in: query, required: true, description: The client ID., schema: {type: string}}
    PeerFilter: {name: filter, in: query, required: true, description: A topic filter., schema: {type: string}}
    PeerPluginParam: {name: plugin, in: query, required: true, description: 'Plugin name, with or without prefix.', schema: {type: string}}
    PeerAPIVersion: {name: api, in: query, required: true, description: 'The version of the API, 2 or 3.', schema: {type: integer, minimum: 2, maximum: 3}}

  responses:
    Forbidden:
      description: The caller's role does not allow the operation.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Unauthorized:
      description: Credentials are missing or wrong.
      content: {text/plain: {schema: {type: string}}}
    NotFound:
      description: The resource does not exist.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Refused:
      description: The request was rejected. Nothing has changed except what the message says.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    Internal:
      description: The node has failed to carry out the request. Its log has the cause.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    NotNow:
      description: 'The node is stopping, the cluster has no leader, or a node that the request needs is down.'
      content:
        application/json: {schema: {$ref: '#/components/schemas/Failure'}}
        text/plain: {schema: {type: string}}
    TooMany:
      description: Too many failed logins from this address. `Retry-After` says when to try again.
      content: {text/plain: {schema: {type: string}}}
    Wrong:
      description: The request is invalid.
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    NotJSON:
      description: 'A JSON body was sent without `Content-Type: application/json`.'
      content: {application/json: {schema: {$ref: '#/components/schemas/Failure'}}}
    PeerRefused:
      description: The request was rejected. The body has a machine-readable error kind.
      content: {application/json: {schema: {$ref: '#/components/schemas/PeerFailure'}}}
    Unavailable:
      description: The request cannot be served now. Retry later or on another node.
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
        name: {type: string, description: File name without `.lua`.}
        file: {type: string, description: Path of the file on the node.}
        state:
          type: string
          enum: [loaded, unloaded, disabled, broken]
          x-enum-varnames: [ScriptLoaded, ScriptUnloaded, ScriptDisabled, ScriptBroken]
        hooks: {type: array, items: {type: string}, description: The hook functions that the script defines.}
        calls: {type: integer, format: int64, description: Number of calls since the script was loaded.}
        failures: {type: integer, format: int64, description: 'Number of failed calls, whether or not they were logged.'}
        error: {type: string, description: 'The most recent error, with its file and line.'}
        latest_failures: {type: array, items: {$ref: '#/components/schemas/ScriptFailure'}, description: 'The latest 20 failed calls, newest first.', x-go-type-skip-optional-pointer: true}

    ScriptFailure:
      type: object
      required: [at, hook, client_id, topic, reason]
      properties:
        at: {type: string, format: date-time}
        hook: {type: string, description: The function that has failed.}
        client_id: {type: string}
        topic: {type: string, description: 'The topic or the topic filter, if the event has one.'}
        reason: {type: string, description: The error. It can quote the payload.}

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
        username: {type: string, description: Omit it to test a client that has no username.}
        password: {type: string, format: password, description: 'Omit it to test a client that has no password. If that login is refused, the topic is still tested for the username.'}
        topic: {type: string, description: A topic or filter to check against the access rules.}
        address: {type: string, description: "The client's IP address, for rules that depend on it.", default: 127.0.0.1}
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
        inherited: {type: boolean, description: True if the plugin is loaded only because the members ran it when the node joined.}
        auth_order:
          type: integer
          minimum: 1
          description: >-
            Position in the authentication order, starting at 1. Absent for a plugin that does not take part in
            authentication.
        away:
          type: array
          description: 'Unavailable dependencies of the plugin, such as its database. Absent if there are none.'
          items: {$ref: '#/components/schemas/PluginNeed'}

    PluginNeed:
      type: object
      required: [what, since, why]
      properties:
        what: {type: string, example: 'MySQL server 10.0.0.1:3306'}
        title: {type: string, description: A sentence that describes the problem., example: 'MySQL server 10.0.0.1:3306 is unreachable'}
        since: {type: string, format: date-time}
        why: {type: string, description: 'The most recent error, with secrets masked.', example: 'dial tcp 10.0.0.1:3306: connection refused'}

    NodeStatus:
      type: object
      required: [node, version, compatible, go, uptime_seconds, data_dir, descriptors, cores, memory, listeners]
      properties:
        node: {type: string, example: emqx@127.0.0.1}
        version: {type: string, description: Lacewing version., example: 0.2.0}
        compatible: {type: string, description: The EMQ releases whose APIs the node implements., example: '2.3.11, 3.0.1'}
        go: {type: string, description: 'Go version, operating system and architecture.', example: go1.27.5 linux/amd64}
        uptime_seconds: {type: integer, format: int64}
        data_dir: {type: string}
        descriptors: {type: integer, format: int64, description: 'Limit on open files and sockets, or 0 if it is unknown.'}
        cores: {type: number, format: double, description: 'Number of CPUs, or the CPU quota if there is one.'}
        memory: {type: integer, format: int64, description: 'Memory in bytes, or the memory limit if there is one. 0 if it is unknown.'}
        listeners: {type: array, items: {$ref: '#/components/schemas/OpenListener'}}
        state: {type: string, description: 'What the node may do: serving, tiebreaker, degraded, isolated, draining, closed, waiting or retired.'}
        not_ready: {type: string, description: 'Why the node is not ready for clients, and how far it is. Absent if it is ready.'}
        no_quorum: {type: boolean, description: 'True if the node is ready for clients, but has no leader or cannot replicate its sessions.'}
        in_progress: {type: array, items: {type: string}, description: 'How far the long tasks are that the node knows of, such as an adoption, as one sentence each. Absent if there are none.'}

    StoreStatus:
      type: object
      required:
        [durability, promise, bytes, max_bytes, live_bytes, segments, staged, committed, commits, changes, committed_bytes, syncs,
         sync_seconds, rewritten_bytes, faults, group_p50, group_p99, commit_p50_seconds, commit_p99_seconds]
      properties:
        durability: {type: string, enum: [fsync, interval, 'off']}
        promise: {type: string, description: What an acknowledged message survives in this durability mode.}
        error: {type: string, description: Why messages that must be persisted are being rejected. Absent while they are accepted.}
        bytes: {type: integer, format: int64, description: "Size of the store's files, in bytes."}
        max_bytes: {type: integer, format: int64, description: 'Size limit in bytes, or 0 for no limit.'}
        live_bytes: {type: integer, format: int64, description: 'Estimated size of the live data, in bytes.'}
        page_bytes: {type: integer, format: int64, description: 'The part of bytes that is in page files, which hold long queues.'}
        reserved_bytes: {type: integer, format: int64, description: 'Space allocated for future writes, including spare files. It is not part of bytes.'}
        copies_bytes: {type: integer, format: int64, description: Size of the copies that the node stores for other nodes. It is not part of bytes.}
        segments: {type: integer, description: Number of segment files.}
        staged: {type: integer, format: int64, description: Bytes of all changes so far.}
        committed: {type: integer, format: int64, description: Bytes of those changes that are committed.}
        commits: {type: integer, format: int64, description: Number of group commits since the start.}
        changes: {type: integer, format: int64, description: Number of changes in those commits.}
        committed_bytes: {type: integer, format: int64}
        syncs: {type: integer, format: int64, description: Number of disk syncs.}
        sync_seconds: {type: number, format: double, description: 'Total time spent in disk syncs, in seconds.'}
        rewritten_bytes: {type: integer, format: int64, description: Bytes rewritten by compaction.}
        faults: {type: integer, format: int64, description: Number of failed writes and syncs.}
        group_p50: {type: number, format: double, description: 'Median number of changes per commit, rounded up to a power of two.'}
        group_p99: {type: number, format: double}
        commit_p50_seconds: {type: number, format: double, description: 'Median time from the first change of a group to its commit, rounded up to a power of two.'}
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
          description: Memory statistics. Sizes are in bytes.
          required: [process, used, heap, stacks, released, total, objects, next_collect, collections, pause_seconds]
          properties:
            process: {type: integer, format: int64, description: 'Resident size of the process, 0 if unknown.'}
            used: {type: integer, format: int64, description: Live objects and garbage that has not been collected yet.}
            heap: {type: integer, format: int64}
            stacks: {type: integer, format: int64}
            released: {type: integer, format: int64, description: Memory returned to the operating system.}
            total: {type: integer, format: int64, description: Memory that the runtime has obtained from the operating system.}
            objects: {type: integer, format: int64}
            next_collect: {type: integer, format: int64, description: Heap size at which the next garbage collection starts.}
            collections: {type: integer, format: int64}
            pause_seconds: {type: number, format: double, description: Total duration of garbage collection pauses.}
            last_collected: {type: string, format: date-time}
        scheduler:
          type: object
          required: [goroutines, threads, processors, latency_p50_seconds, latency_p99_seconds]
          properties:
            goroutines: {type: integer}
            threads: {type: integer}
            processors: {type: integer}
            latency_p50_seconds: {type: number, format: double, description: Median time that goroutines have waited to run since the start.}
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
        warnings: {type: array, items: {type: string}, description: 'What the operator should know about the result, such as the number of disconnected clients.', x-go-type-skip-optional-pointer: true}
        skipped_file: {type: string, description: 'The configuration file, if it was edited and has not been reloaded.'}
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
        source: {type: string, description: 'The exact source, such as a file and line. Empty for a default value.'}
        hot: {type: boolean, description: Whether a change takes effect without a restart.}
        pending: {type: string, description: 'The different value that takes effect at the next restart, if there is one.'}
        about: {type: string, description: Description of the key., x-go-type-skip-optional-pointer: true}
        app: {type: string, description: The application name under which REST API v3 changes the key. Absent if the key can only be set in a file., x-go-type-skip-optional-pointer: true}
        words: {type: array, description: The allowed values of a boolean or enum key., items: {type: string}, x-go-type-skip-optional-pointer: true}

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
        size: {type: integer, description: Payload size in bytes.}
        code: {type: integer, description: Reason code.}
        missed: {type: integer, format: int64, description: Number of packets skipped since the previous line.}

    RunningTrace:
      type: object
      required: [file, since]
      properties:
        client_id: {type: string, x-go-type-skip-optional-pointer: true}
        topic: {type: string, x-go-type-skip-optional-pointer: true}
        file: {type: string, description: Path on the caller's machine.}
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
        from: {type: string, description: Client ID of the publisher.}
        at: {type: string, format: date-time}

    RestoredBackup:
      type: object
      required: [created, sessions, queued, retained, delayed, outbound, expired, dropped, warnings]
      properties:
        created: {type: string, format: date-time, description: When the backup was made.}
        sessions: {type: integer, format: int64, description: Persistent sessions.}
        queued: {type: integer, format: int64, description: Messages in the queues of those sessions.}
        streams: {type: integer, format: int64, description: Streams. Absent if there are none., x-go-type-skip-optional-pointer: true}
        recorded: {type: integer, format: int64, description: Messages in those streams., x-go-type-skip-optional-pointer: true}
        retained: {type: integer, format: int64, description: Retained messages.}
        delayed: {type: integer, format: int64, description: Delayed messages.}
        outbound: {type: integer, format: int64, description: 'Messages for web hooks, bridges and sinks, including dead letters.'}
        expired: {type: integer, format: int64, description: Messages that were left out because their expiry interval has passed.}
        dropped: {type: integer, format: int64, description: Messages that were left out because their session or share group no longer exists.}
        warnings: {type: array, items: {type: string}, description: What a partial backup lacks.}
        notes: {type: array, items: {type: string}, description: 'The files that are missing or differ, and the bridges that have not resumed their sessions.', x-go-type-skip-optional-pointer: true}
        included_files: {type: array, items: {type: string}, description: The original paths of the files in the backup., x-go-type-skip-optional-pointer: true}
        other_files: {type: array, items: {type: string}, description: The paths of the files that were in use but are not in the backup., x-go-type-skip-optional-pointer: true}
      example: {created: '2026-12-26T02:00:00Z', sessions: 1200, queued: 53000, retained: 800, delayed: 4, outbound: 0, expired: 12, dropped: 0, warnings: []}

    ImportStatus:
      type: object
      required: [nodes, silent]
      properties:
        nodes: {type: array, items: {$ref: '#/components/schemas/ImportNode'}}
        silent: {type: array, items: {type: string}, description: Members that did not respond.}

    ImportNode:
      type: object
      required: [node, adopts, bridges, awaited, names, adopted_sessions, adopted_messages, adopt_failures]
      properties:
        node: {type: string}
        adopts: {type: boolean, description: 'Whether adopt.from is set.'}
        bridges: {type: array, items: {type: string}, description: The client IDs that this node's bridges use on their remote brokers.}
        awaited: {type: integer, description: Number of imported sessions whose clients have not connected yet.}
        mosquitto_conf: {type: string, description: 'The `mosquitto.conf` that the node runs, if any.', x-go-type-skip-optional-pointer: true}
        adopt_api: {type: boolean, description: Whether `adopt.api` is set., x-go-type-skip-optional-pointer: true}
        links: {type: array, items: {$ref: '#/components/schemas/ImportLink'}, description: The node's own bridges., x-go-type-skip-optional-pointer: true}
        names: {type: array, items: {type: string}, description: A sample of their client IDs.}
        adopted_sessions: {type: integer, format: int64, description: Number of sessions adopted since the node started.}
        adopted_messages: {type: integer, format: int64}
        adopt_failures: {type: integer, format: int64}

    ImportLink:
      type: object
      required: [name, client_id, queued, dropped]
      properties:
        name: {type: string}
        client_id: {type: string, description: The client ID that the bridge uses at its remote broker.}
        queued: {type: integer, description: Number of messages that are queued for the remote broker.}
        dropped: {type: integer, format: int64, description: Number of messages that the bridge has dropped since the node started.}

    ImportSetup:
      type: object
      properties:
        check: {type: boolean, description: Validate the request without applying it., x-go-type-skip-optional-pointer: true}
        settings: {type: object, additionalProperties: {type: string}, x-go-type-skip-optional-pointer: true}
        files: {type: object, additionalProperties: {type: string, format: byte}, description: 'File contents, by the configuration key that refers to each file.', x-go-type-skip-optional-pointer: true}
        rules: {type: string, description: A complete acl.conf., x-go-type-skip-optional-pointer: true}
        first_rules: {type: string, description: "Rules that are checked before `rules`, or before the node's own rules.", x-go-type-skip-optional-pointer: true}
        plugins: {type: array, items: {type: string}, description: Plugins in load order., x-go-type-skip-optional-pointer: true}
        complete: {type: boolean, description: 'The settings define all listeners and zones, and replace those of earlier requests.', x-go-type-skip-optional-pointer: true}
        rules_allow_all: {type: boolean, description: "The source has no access rules, so the node's own rules cannot be more permissive.", x-go-type-skip-optional-pointer: true}

    ImportNotes:
      type: array
      items: {$ref: '#/components/schemas/ImportNote'}

    ImportNote:
      type: object
      required: [node, name, state]
      properties:
        node: {type: string}
        name: {type: string, description: 'A configuration key or a plugin name. It is `mqtt.acl_file` for the access rules, and empty for a note about everything.'}
        state: {$ref: '#/components/schemas/ImportState'}
        why: {type: string, x-go-type-skip-optional-pointer: true}
        todo: {type: string, x-go-type-skip-optional-pointer: true}

    ImportState:
      type: string
      description: "The outcome: applied, applied after a restart, overridden by the node's own value, or not imported. `open` means that the node's own value admits clients that the source rejects."
      enum: [holds, waits, kept, failed, open]
      x-enum-varnames: [ImportHolds, ImportWaits, ImportKept, ImportFailed, ImportOpen]

    ImportBatch:
      type: object
      properties:
        again: {type: boolean, description: Also import items that were imported before and have since been deleted here., x-go-type-skip-optional-pointer: true}
        users: {type: array, items: {$ref: '#/components/schemas/ImportUser'}, x-go-type-skip-optional-pointer: true}
        access_lists: {type: array, items: {$ref: '#/components/schemas/ImportAccessList'}, x-go-type-skip-optional-pointer: true}
        admins: {type: array, items: {$ref: '#/components/schemas/ImportAdmin'}, x-go-type-skip-optional-pointer: true}
        applications: {type: array, items: {$ref: '#/components/schemas/ImportApplication'}, x-go-type-skip-optional-pointer: true}
        bans: {type: array, items: {$ref: '#/components/schemas/ImportBan'}, x-go-type-skip-optional-pointer: true}
        retained: {type: array, items: {$ref: '#/components/schemas/ImportMessage'}, x-go-type-skip-optional-pointer: true}
        sessions: {type: array, items: {$ref: '#/components/schemas/ImportSession'}, x-go-type-skip-optional-pointer: true}
        delayed: {type: array, items: {$ref: '#/components/schemas/ImportDelayed'}, x-go-type-skip-optional-pointer: true}
        source_users: {type: object, additionalProperties: {type: array, items: {type: string}}, description: 'The names of all users that the source has, by plugin. The tally `removed_users` counts as kept the imported users that are not among them. The key `user_rules` lists the usernames that have access rules, for the tally `removed_user_rules`.', x-go-type-skip-optional-pointer: true}

    ImportPassword:
      type: object
      required: [algo, hash]
      properties:
        algo: {type: string, description: 'plain, argon2id, bcrypt, DIGEST, DIGEST-suffix or pbkdf2-DIGEST, where DIGEST is md5, sha, sha224, sha256, sha384 or sha512.'}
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
        superuser: {type: boolean, x-go-type-skip-optional-pointer: true}

    ImportAccessList:
      type: object
      required: [username, rules]
      properties:
        username: {type: string, description: Empty for the list that applies to all clients.}
        rules: {type: array, items: {$ref: '#/components/schemas/ImportAccessRule'}}

    ImportAccessRule:
      type: object
      required: [permission, action, topic]
      properties:
        permission: {type: string}
        action: {type: string}
        topic: {type: string}

    ImportAdmin:
      type: object
      required: [name, password]
      properties:
        role: {type: string, description: 'viewer, publisher, operator or admin. The default is admin.', x-go-type-skip-optional-pointer: true}
        name: {type: string}
        tags: {type: string, x-go-type-skip-optional-pointer: true}
        password: {$ref: '#/components/schemas/ImportPassword'}

    ImportApplication:
      type: object
      required: [id, secret, status]
      properties:
        id: {type: string}
        secret: {type: string, description: Empty if the source stores only a hash.}
        hash: {$ref: '#/components/schemas/ImportPassword'}
        role: {type: string, description: 'viewer, publisher, operator or admin. The default is admin.', x-go-type-skip-optional-pointer: true}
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
        expiry: {type: integer, format: uint32, description: 'Message expiry interval in seconds, counted from `at`.'}
        from: {type: string, x-go-type-skip-optional-pointer: true}
        username: {type: string}
        properties: {type: string, format: byte, description: MQTT 5.0 properties in their wire encoding., x-go-type-skip-optional-pointer: true}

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
        parts:
          type: array
          items: {type: string}
          description: 'The granted parts of a wide filter, to which the session is limited until its client connects.'
          x-go-type-skip-optional-pointer: true

    ImportDelayed:
      type: object
      required: [due, message]
      properties:
        due: {type: string, format: date-time}
        twin: {type: integer, description: 'Distinguishes messages that have the same due time, topic and payload.', x-go-type-skip-optional-pointer: true}
        message: {$ref: '#/components/schemas/ImportMessage'}

    ImportTallies:
      type: object
      description: 'Keyed by the list names of a batch, plus `subscriptions` and `queued`.'
      additionalProperties: {$ref: '#/components/schemas/ImportTally'}

    ImportTally:
      type: object
      required: [here, kept]
      properties:
        here: {type: integer, description: Number of items that the node now has.}
        kept: {type: integer, description: Number of items skipped because they have expired or the node has a newer or local version.}
        kept_names: {type: array, items: {type: string}, description: A sample of the skipped items' names., x-go-type-skip-optional-pointer: true}
        faults: {type: array, items: {type: string}, description: Errors for a sample of the items that failed., x-go-type-skip-optional-pointer: true}

    ClusterStatus:
      type: object
      required: [cluster, node, discovery, state, members]
      properties:
        cluster: {type: string, description: Name of the cluster., example: emqxcl}
        node: {type: string, description: Whether this node handled the request.}
        discovery: {type: string, enum: [manual, static, dns]}
        state:
          type: string
          enum: [member, waiting, joining, removed]
          description: >-
            Whether the node is a member, is waiting for other nodes to form a cluster, is joining one, or was removed
            from one.
        leader: {type: string, description: Name of the leader. Absent while there is none.}
        note: {type: string, description: 'What the node is waiting for, if anything.'}
        restarting: {type: boolean, description: 'True if the node is about to restart within its process with a new home, as it does after it has left or rejoined a replicated cluster.'}
        drain: {$ref: '#/components/schemas/ClusterDrain'}
        members: {type: array, items: {$ref: '#/components/schemas/ClusterMember'}}
        replication: {$ref: '#/components/schemas/Replication'}

    Replication:
      type: object
      description: The replication of sessions as this node sees it.
      required: [setting, copies, homes, safe_to_stop, adoptions, retirements]
      properties:
        setting: {type: string, description: The value of `cluster.replication.copies` that is in effect., example: auto}
        copies: {type: integer, description: Number of copies that each home should have.}
        homes: {type: array, items: {$ref: '#/components/schemas/Home'}, description: 'All homes, sorted by owner.'}
        safe_to_stop: {type: boolean, description: Whether every home keeps a quorum of current copies if this node stops now.}
        reasons: {type: array, items: {type: string}, description: Why it is not safe to stop this node., x-go-type-skip-optional-pointer: true}
        shortages: {type: array, items: {$ref: '#/components/schemas/Shortage'}, description: 'What the other nodes would lack without this node. Absent if that is unknown, because fewer than two of them accept clients.'}
        adoptions: {type: integer, format: int64, description: Number of homes that this node has adopted since it started.}
        retirements: {type: integer, format: int64, description: Number of adopted homes that this node has emptied since it started.}

    Shortage:
      type: object
      description: A resource that the other nodes would lack after the loss of a node.
      required: [resource, missing, message]
      properties:
        resource: {type: string, enum: [memory, store, connections], x-enum-varnames: [ShortageMemory, ShortageStore, ShortageConnections], description: The resource that is short.}
        missing: {type: integer, format: int64, description: 'The missing bytes, or the number of clients that would be refused.'}
        message: {type: string, description: 'The shortage and its remedy, in full sentences.'}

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
        wait: {$ref: '#/components/schemas/HomeWait'}

    HomeWait:
      type: object
      description: Why an adoption makes no progress. Only the host of the adopted home reports it.
      required: [reason, message]
      properties:
        reason:
          type: string
          enum: [store_space, backup, connectors, nodes]
          x-enum-varnames: [WaitsForStoreSpace, WaitsForBackup, WaitsForConnectors, WaitsForNodes]
          description: >-
            `store_space`: no store has room for its queues. `backup`: a backup is reading it. `connectors`: it has messages for
            web hooks, bridges or sinks. `nodes`: other nodes are down, or do not accept its sessions and messages.
        message: {type: string, description: What the home still contains and what to do.}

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
        lag: {type: integer, format: int64, description: 'Number of log entries by which the copy is behind the leader. Present only if this node is the host.'}

    ClusterMember:
      type: object
      required: [id, name, address, version, level, role, running]
      properties:
        id: {type: string, description: "Node ID, generated at the node's first start."}
        name: {type: string, example: emqx@10.0.0.1}
        address: {type: string, description: Address of the node's cluster port., example: '10.0.0.1:5370'}
        version: {type: string, description: Lacewing version.}
        level: {type: integer, description: The feature level that the node supports.}
        role: {type: string, enum: [leader, voter, follower], description: A follower replicates the metadata but does not vote.}
        tiebreaker: {type: boolean, description: 'True if the member has `cluster.role = tiebreaker`, so that it serves no clients. Absent for a server.', x-go-type-skip-optional-pointer: true}
        running: {type: boolean}
        link:
          type: string
          enum: [up, late, down]
          description: >-
            State of the message link between this member and the responding node. Absent for the responding node
            itself. `late` means that the member acknowledges too slowly for a SUBACK to wait for it.
        down_since: {type: string, format: date-time, description: Time of the last contact with the node.}
        joined: {type: string, format: date-time}
        state: {type: string, description: 'What the node may do, as in its own status. Absent if it is down.'}
        aside: {type: boolean, description: True while the node serves no clients because one of its links is broken.}
        network: {$ref: '#/components/schemas/PeerNetwork'}

    PeerNetwork:
      type: object
      description: The network between a member and the responding node, as that node measures it.
      required: [sent_bytes, received_bytes, sent_rate, received_rate, queue_age_ms]
      properties:
        round_trip_ms: {type: number, format: double, description: Duration of the last heartbeat. Absent while heartbeats fail.}
        clock_offset_ms: {type: number, format: double, description: How far the member's clock is ahead. Absent until it has been measured.}
        sent_bytes: {type: integer, format: int64, description: Bytes sent to the member since the responding node started.}
        received_bytes: {type: integer, format: int64, description: Bytes received from the member since the responding node started.}
        sent_rate: {type: number, format: double, description: Bytes sent per second in the last heartbeat interval.}
        received_rate: {type: number, format: double, description: Bytes received per second in the last heartbeat interval.}
        queue_age_ms: {type: number, format: double, description: How long messages or journal entries have been waiting for the member's acknowledgment.}

    ClusterJoin:
      type: object
      required: [node]
      properties:
        node: {type: string, minLength: 1, description: 'A member of the cluster, as `name@host`, or the address of its cluster port, as `host:port`.', example: emqx@10.0.0.1}
        force: {type: boolean, default: false, description: Discard this node's metadata.}

    ClusterDrain:
      type: object
      description: Progress of the node's drain. Absent while the node is not draining.
      required: [since, done, sessions, messages, delayed]
      properties:
        since: {type: string, format: date-time}
        done: {type: boolean, description: Whether the drain is complete.}
        sessions: {type: integer, description: Number of sessions still on this node.}
        messages: {type: integer, description: 'Number of messages queued here for other nodes, plus moved sessions whose messages are still routed through this node.'}
        delayed: {type: integer, description: "Number of `delayed_publish` messages on this node that are not due yet. They move to another node, which publishes them. If a member's release does not support that, they stay here and are published only on this node after it has left."}
        note: {type: string, description: What is blocking the drain.}

    ClusterLeave:
      type: object
      properties:
        now: {type: boolean, default: false, description: Leave immediately and abandon the sessions and messages on this node.}

    ClusterRecover:
      type: object
      required: [force]
      properties:
        force: {type: boolean, description: 'Must be true, unless `undo` is set.'}
        undo: {type: boolean, description: 'Instead of recovering, return a node that another node''s recovery has retired to its former cluster.'}

    PeerState:
      type: object
      required: [id, name, address, version, level, member, empty, roll, applied, you]
      properties:
        id: {type: string}
        name: {type: string}
        address: {type: string}
        version: {type: string}
        level: {type: integer}
        member: {type: boolean, description: 'Whether the node is in a cluster, including a single-node cluster.'}
        empty: {type: boolean, description: Whether the node has no cluster state on disk.}
        leader: {type: string, description: ID of the leader as the node knows it.}
        roll: {type: string, description: Hash of the nodes with which this node would bootstrap a cluster. Empty if there are none.}
        applied: {type: integer, format: int64, description: Index of the last applied log entry.}
        you: {type: boolean, description: Whether the calling node is a member of the same cluster.}
        boot: {type: string, description: Identifies the current process. Absent until the node serves clients.}
        heard_ms: {type: integer, format: int64, description: Milliseconds since the calling node last responded to this node. Absent if it never has.}
        marks: {type: integer, format: int64, description: Epoch of the node's liveness table.}
        disk_wait_ms: {type: integer, format: int64, description: Milliseconds for which the node's disk has not finished a write. Absent while the disk responds.}
        gone: {type: array, items: {type: string}, description: IDs of the members that have closed their connections to the node and refuse new ones.}
        home_bytes: {type: object, additionalProperties: {type: integer, format: int64}, description: 'Estimated memory in bytes that another node needs to adopt each home that the node hosts, by home ID.'}
        capacity: {$ref: '#/components/schemas/PeerCapacity'}
        loading: {type: object, additionalProperties: {$ref: '#/components/schemas/PeerLoad'}, description: 'The journals that the node is loading, by home ID.'}
        state: {type: string, description: 'What the node may do, as in its own status.', x-go-type-skip-optional-pointer: true}
        logins: {type: array, items: {type: string}, description: The plugins whose servers accept the node's own login.}
        listeners: {type: object, additionalProperties: {type: boolean}, description: 'Whether each MQTT and HTTP listener that should be open is open, by key. Absent until the node has started.'}
        recovered: {type: boolean, description: Whether the node has recovered its cluster without the calling node., x-go-type-skip-optional-pointer: true}
        disk_full: {type: boolean, description: Whether the node's disk has no space for its journal or for one of its copies., x-go-type-skip-optional-pointer: true}
        vacated: {type: boolean, description: Whether the node is a tiebreaker that has passed all of its sessions on., x-go-type-skip-optional-pointer: true}
        reaches: {type: object, additionalProperties: {type: boolean}, description: 'Whether the node''s last heartbeat to each other member has succeeded, by node ID.'}
        aside: {type: array, items: {type: string}, description: IDs of the members that the leader has told to step aside because of a broken link. Absent unless the node is the leader or in contact with it.}

    PeerCapacity:
      type: object
      description: What a node would pass to the others if it were lost, and how much it can take from them. Sizes are in bytes.
      required: [memory_limit, memory_used, memory_load, store, descriptors]
      properties:
        memory_limit: {type: integer, format: int64, description: 'The memory limit, or 0 if it is unknown.'}
        memory_used: {type: integer, format: int64, description: 'The live data of the process, and what a burst of broadcasts would add.'}
        memory_load: {type: integer, format: int64, description: The part of `memory_used` that the other nodes do not have already.}
        store: {$ref: '#/components/schemas/PeerPool'}
        disk_share: {type: integer, format: int64, description: 'How large each store may be that has a copy on this node.', x-go-type-skip-optional-pointer: true}
        descriptors: {$ref: '#/components/schemas/PeerPool'}
        listeners: {type: object, additionalProperties: {$ref: '#/components/schemas/PeerPool'}, description: 'The connections of each listener, by protocol and name.', x-go-type-skip-optional-pointer: true}

    PeerPool:
      type: object
      description: A resource whose load can spread over the other nodes.
      required: [load, room]
      properties:
        load: {type: integer, format: int64, description: What the other nodes would have to take.}
        room: {type: integer, format: int64, description: How much more the node can take.}

    PeerLoad:
      type: object
      description: How far a node is with loading a journal.
      required: [restoring, done, total]
      properties:
        restoring: {type: boolean, description: Whether the files have been read.}
        done: {type: integer, format: int64, description: 'Bytes that have been read, and then items that have been restored.'}
        total: {type: integer, format: int64, description: 'The number that done will reach, or 0 if it is unknown.'}

    PeerFence:
      type: object
      description: Orders the claims to a client ID.
      required: [epoch, count]
      properties:
        epoch: {type: integer, format: int64, minimum: 0}
        count: {type: integer, format: int64, minimum: 0}

    PeerAdoption:
      type: object
      required: [clients]
      properties:
        clients: {type: array, maxItems: 1000, items: {type: string}, description: IDs of the clients whose sessions are to be moved from the calling node.}

    PeerAdopted:
      type: object
      required: [left]
      properties:
        left: {type: array, items: {type: string}, description: The clients whose sessions could not be moved now.}
        missing_bytes: {type: integer, format: int64, description: What the store lacks for the largest of those sessions. Absent if room is not the cause., x-go-type-skip-optional-pointer: true}

    PeerHomePull:
      type: object
      required: [epoch, shards]
      properties:
        epoch: {type: integer, format: int64}
        shards: {type: string, format: byte, description: A bitmap of the 1024 shards.}
        from: {type: string, description: Start of the page. Absent for the first page., x-go-type-skip-optional-pointer: true}

    PeerHomePage:
      type: object
      required: [rows]
      properties:
        rows: {type: array, items: {$ref: '#/components/schemas/PeerHomeRow'}}
        moved:
          type: array
          description: >-
            Clients whose sessions have moved to another node and may still have messages in transit to this one.
          items: {$ref: '#/components/schemas/PeerHomeMoved'}
          x-go-type-skip-optional-pointer: true
        next: {type: string, description: Start of the next page. Absent on the last page., x-go-type-skip-optional-pointer: true}

    PeerHomeMoved:
      type: object
      required: [client_id, fence, to]
      properties:
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        to: {type: string, description: ID of the node to which the session has moved.}

    PeerHomeRow:
      type: object
      required: [client_id, fence]
      properties:
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        will: {$ref: '#/components/schemas/PeerWill'}
        will_at: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        transient: {type: boolean, description: 'True if the session ends with its connection, so that its client need not wait for a node that is down.', x-go-type-skip-optional-pointer: true}
        held: {type: boolean, description: 'The session had a will before a restart, and is waiting for the decision to publish or drop it.', x-go-type-skip-optional-pointer: true}

    PeerWill:
      type: object
      required: [topic, payload, qos, retain]
      properties:
        topic: {type: string}
        payload: {type: string, format: byte}
        qos: {type: integer, minimum: 0, maximum: 2}
        retain: {type: boolean}
        delay: {type: integer, format: int64, description: Uptime in seconds., x-go-type-skip-optional-pointer: true}
        expiry: {type: integer, format: int64, description: Message expiry interval in seconds.}
        properties: {type: string, format: byte, x-go-type-skip-optional-pointer: true}
        from: {type: string, x-go-type-skip-optional-pointer: true}
        username: {type: string}
        author: {$ref: '#/components/schemas/PeerAuthor'}

    PeerAuthor:
      type: object
      description: 'The client that set a will, for checking the access rules.'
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
        end: {type: boolean, description: End the session instead of moving it., x-go-type-skip-optional-pointer: true}
        username: {type: string, description: 'Username of the connecting client, or empty if it has none. Absent if the move was not caused by a client.'}
        same_user_only: {type: boolean, description: The connecting client's zone rejects it if the session belongs to another user., x-go-type-skip-optional-pointer: true}
        bound: {type: boolean, description: The login of the connecting client has verified the client ID., x-go-type-skip-optional-pointer: true}
        anonymous: {type: boolean, description: Neither an authenticator nor a certificate has identified the connecting client., x-go-type-skip-optional-pointer: true}
        unverified: {type: boolean, description: The login of the connecting client has not verified its username., x-go-type-skip-optional-pointer: true}

    PeerMoveState:
      type: object
      required: [found]
      properties:
        found: {type: boolean}
        rejected: {type: boolean, description: The session belongs to another user and is unchanged., x-go-type-skip-optional-pointer: true}
        moved: {type: string, description: ID of the node to which the session has already moved., x-go-type-skip-optional-pointer: true}
        username: {type: string}
        clean_start: {type: boolean, x-go-type-skip-optional-pointer: true}
        created_at: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        expiry: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        seq: {type: integer, format: int64, x-go-type-skip-optional-pointer: true}
        zone: {type: string, x-go-type-skip-optional-pointer: true}
        expire_in: {type: integer, format: int64, description: Nanoseconds until the session expires if its client does not connect. Absent if it is unknown., x-go-type-skip-optional-pointer: true}
        will: {$ref: '#/components/schemas/PeerWill'}
        will_in: {type: integer, format: int64, description: Nanoseconds until the will is due., x-go-type-skip-optional-pointer: true}
        blocked_for: {type: integer, format: int64, description: Nanoseconds for which denied messages have been blocking allowed ones., x-go-type-skip-optional-pointer: true}
        subscriptions: {type: array, items: {$ref: '#/components/schemas/PeerMoveSubscription'}, x-go-type-skip-optional-pointer: true}
        releases: {type: array, items: {$ref: '#/components/schemas/PeerMoveRelease'}, x-go-type-skip-optional-pointer: true}
        size: {type: integer, format: int64, description: The bytes that the session takes in a store. A node that adopts it must have room for them., x-go-type-skip-optional-pointer: true}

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
        given: {type: string, description: Retained messages whose topics sort after this one have yet to be delivered for the subscription. Absent if none are pending.}
        assigned: {type: boolean, x-go-type-skip-optional-pointer: true, description: 'The subscription is from an API, so a login of the same user does not suspend it.'}
        parts: {type: array, items: {type: string}, x-go-type-skip-optional-pointer: true, description: 'The filters of the only topics that the access rules have granted. Absent if they have granted the whole filter.'}
        group_grants: {type: array, items: {type: string}, x-go-type-skip-optional-pointer: true, description: The filters that access groups have allowed of the subscription.}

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
        token: {type: string, description: Identifies the move.}
        nodes: {type: array, items: {type: string}, description: IDs of all nodes to which the calling node has links.}

    PeerMoveResult:
      type: object
      properties:
        done: {type: boolean, x-go-type-skip-optional-pointer: true}
        except: {type: array, items: {type: string}, x-go-type-skip-optional-pointer: true}

    PeerMoveRequests:
      type: object
      required: [moves]
      properties:
        moves: {type: array, maxItems: 256, items: {$ref: '#/components/schemas/PeerMoveRequest'}}

    PeerMoveOffers:
      type: object
      required: [offers]
      properties:
        offers: {type: array, items: {$ref: '#/components/schemas/PeerMoveOffer'}}

    PeerMoveOffer:
      type: object
      properties:
        state: {$ref: '#/components/schemas/PeerMoveState'}
      description: An offer without a state means that the session cannot move now.

    PeerMoveCommits:
      type: object
      required: [moves, nodes]
      properties:
        moves: {type: array, maxItems: 256, items: {$ref: '#/components/schemas/PeerBatchedCommit'}}
        nodes: {type: array, items: {type: string}, description: IDs of all homes to which the calling home has links.}

    PeerBatchedCommit:
      type: object
      required: [client_id, fence, token]
      properties:
        client_id: {type: string}
        fence: {$ref: '#/components/schemas/PeerFence'}
        token: {type: string, description: Identifies the move.}

    PeerMoveResults:
      type: object
      required: [results]
      properties:
        results: {type: array, items: {$ref: '#/components/schemas/PeerMoveResult'}}

    PeerPagesRequest:
      type: object
      required: [request]
      properties:
        request: {type: string, format: byte}

    PeerAdmission:
      type: object
      required: [id, name, address, version, level]
      properties:
        id: {type: string, minLength: 1}
        name: {type: string, minLength: 1}
        address: {type: string, minLength: 1}
        version: {type: string}
        level: {type: integer}
        check: {type: boolean, default: false, description: Only check whether the node would be admitted.}

    PeerApplied:
      type: object
      required: [index, outcome]
      properties:
        index: {type: integer, format: int64, description: Log index of the command.}
        outcome: {type: integer, description: '0 applied, 1 already exists, 2 not found, 3 limit reached.'}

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
        kind: {type: string, description: Machine-readable error kind.}
        message: {type: string}
        subject: {type: string, description: What the error is about.}
        unknown_key: {type: boolean, description: The request named a configuration key that does not exist., x-go-type-skip-optional-pointer: true}

    PeerClientPage:
      type: object
      required: [total, items]
      properties:
        total: {type: integer, description: Total number of rows in the list.}
        items: {type: array, items: {$ref: '#/components/schemas/PeerClient'}}

    PeerClient:
      type: object
      required: [id, username, peer, clean_start, protocol, version, keep_alive, connected_at, zone, superuser, bridge]
      properties:
        id: {type: string}
        username: {type: string}
        peer: {type: string, description: IP address and port.}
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
      description: Traffic counters of a connection. Nodes of release 0.1 omit them.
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
        total: {type: integer, description: Total number of rows in the list.}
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
        expiry: {type: integer, format: int64, description: Uptime in seconds.}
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
        total: {type: integer, description: Total number of rows in the list.}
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
        total: {type: integer, description: Total number of rows in the list.}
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
        from: {type: string, description: A label for the sender.}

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
        name: {type: string, description: Plugin name without a prefix.}
        active: {type: boolean}
        v2: {$ref: '#/components/schemas/PeerListing'}
        v3: {$ref: '#/components/schemas/PeerListing'}

    PeerPluginName:
      type: object
      required: [plugin]
      properties:
        plugin: {type: string, description: 'Plugin name, with or without a prefix.'}

    PeerPluginSetting:
      type: object
      required: [key, value, desc, required]
      properties:
        key: {type: string}
        value: {type: string}
        desc: {type: string}
        required: {type: boolean}

    PeerListener:
      type: object
      required: [service, protocol, address, acceptors, max_connections, connections]
      properties:
        service: {type: string, description: '`api` or `dashboard`, or empty for MQTT.'}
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
        counts: {type: array, items: {type: integer, format: int64}, description: Counts in power-of-two buckets.}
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

# The parts of responses that are not compared literally, because they depend on the time, process, port or machine.
# Everything else must match exactly: status, fields, values, and the number and order of rows.
#
# at         JSON pointer into the body; * matches any field or index, and a leading ** any number of them
# in         examples, by ID or document/ID; * matches any text
# must       the required format (Form in volatile.go)
# elsewhere  if true, the rule applies only to external servers, whose counters and listeners the suite cannot control

fields:
  # v4 and v5
  - {at: '**/token', in: [v5.log_in], must: text, reason: a token is random}
  - {at: '**/id', in: ['v5.publish*'], must: pattern, pattern: '^[0-9A-F]{32}$', reason: a message ID is random}
  - {at: '**/publish_at', in: [v5.get_retained, v5.list_retained], must: time, reason: when the message was published}
  - {at: '**/msgid', in: [v5.list_retained], must: pattern, pattern: '^[0-9A-F]{32}$', reason: it is derived from the time}
  - {at: '**/uptime', in: [v5.list_nodes], must: integer, reason: how long the node has been running}
  - {at: '**/load1', in: [v5.list_nodes], must: number, reason: load of the machine}
  - {at: '**/load5', in: [v5.list_nodes], must: number, reason: load of the machine}
  - {at: '**/load15', in: [v5.list_nodes], must: number, reason: load of the machine}
  - {at: '**/at', in: ['v5.*ban*'], must: time, reason: when the ban was made}
  - {at: '', in: [v4.get_prometheus, v5.get_prometheus], must: pattern, pattern: '(?m)^emqx_live_connections_count \d+$', reason: the example shows one of the metrics}
  - {at: '**/otp_release', in: ['v4.*', 'v5.*'], must: text, elsewhere: true, reason: Erlang version}
  - {at: '/*', in: [v5.get_metrics, v5.get_current], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '/*/node', in: [v5.get_stats], must: text, elsewhere: true, reason: in the same object as the counters}
  - {at: '/*/*', in: [v5.get_stats], must: integer, elsewhere: true, reason: the counters of an external server are unknown}

  # Time
  - {at: '**/connected_at', in: ['*'], must: time, reason: when the client connected}
  - {at: '**/created_at', in: ['*'], must: time, reason: when the session was made}
  - {at: '**/occurred_at', in: ['*'], must: time, reason: when the alarm was raised}
  - {at: '**/datetime', in: ['*'], must: time, reason: the time of the answer}
  - {at: '**/uptime', in: ['*'], must: uptime, reason: how long the node has been running}

  # Port
  - {at: '**/port', in: ['*client*', '*connections'], must: port, reason: the system chooses the port of a client}
  - {at: '**/listen', in: ['v2.monitoring*listeners'], must: port, reason: the nodes of the suite let the system choose their ports; address and form are compared}
  - {at: '**/listen_on', in: ['v3.list*listeners'], must: port, reason: as in v2}

  # Machine and process
  - {at: '**/load1', in: ['*node*'], must: load, reason: load of the machine}
  - {at: '**/load5', in: ['*node*'], must: load, reason: load of the machine}
  - {at: '**/load15', in: ['*node*'], must: load, reason: load of the machine}
  - {at: '/memory_total', in: ['v3/v3.get_node'], must: integer, reason: memory of the process}
  - {at: '/memory_used', in: ['v3/v3.get_node'], must: integer, reason: memory of the process}
  - {at: '/data/memory_total', in: ['v3-code/v3.get_node'], must: integer, reason: memory of the process}
  - {at: '/data/memory_used', in: ['v3-code/v3.get_node'], must: integer, reason: memory of the process}
  - {at: '**/memory_total', in: ['*node*'], must: memory, reason: memory of the process}
  - {at: '**/memory_used', in: ['*node*'], must: memory, reason: memory of the process}
  - {at: '**/max_fds', in: ['*node*'], must: integer, reason: limit of descriptors on this machine}
  - {at: '**/process_used', in: ['*node*'], must: integer, reason: tasks of the process now}
  - {at: '**/process_available', in: ['*node*'], must: integer, elsewhere: true, reason: Erlang VM metric; any value is valid}
  - {at: '**/heap_size', in: ['*session*'], must: integer, reason: Erlang process metric; any value is valid}
  - {at: '**/reductions', in: ['*session*'], must: integer, reason: Erlang process metric; any value is valid}
  - {at: '**/mailbox_len', in: ['*session*'], must: integer, elsewhere: true, reason: Erlang process metric; any value is valid}
  - {at: '**/otp_release', in: ['*node*', '*broker*'], must: pattern, pattern: '^R?\d+/\d+(\.\d+)*$', elsewhere: true, reason: Erlang version; any text in this format is valid}

  # Product
  - {at: '**/version', in: ['v2.management_node*'], must: pattern, pattern: '^2\.\d+(\.\d+)?$', reason: 'release of the server; the document shows 2.1.1'}
  - {at: '**/version', in: ['v3.*node*', 'v3.*broker*'], must: pattern, pattern: '^3\.\d+(\.\d+)?$', reason: 'release of the server; the document shows 3.0'}
  - {at: '**/sysdescr', in: ['v2.management_node*'], must: text, reason: 'C26: any string; the documents have three different ones'}
  - {at: '**/sysdescr', in: ['v3.*broker*'], must: pattern, pattern: '^EMQ X Broker', reason: 'C26: the name of the product may follow'}
  - {at: '', in: [v2x.status], must: pattern, pattern: '^Node \S+@\S+ is started\n(emqttd|emqx) is running$', elsewhere: true, reason: one listener answers for both versions; clients look for the word running}

  # Made by the server
  - {at: '**/secret', in: [v3.add_app], must: pattern, pattern: '^\S{16,}$', reason: a secret is random}

  # Metrics that the documentation shows as undefined
  - {at: '**/max_inflight', in: [v2.node_session*, v2.session], must: figure, reason: 'C5: the integer, or undefined if the metric is not tracked'}
  - {at: '**/inflight_queue', in: [v2.node_session*, v2.session], must: figure, reason: C5}
  - {at: '**/message_queue', in: [v2.node_session*, v2.session], must: figure, reason: C5}
  - {at: '**/message_dropped', in: [v2.node_session*, v2.session], must: figure, reason: C5}
  - {at: '**/awaiting_rel', in: [v2.node_session*, v2.session], must: figure, reason: C5}
  - {at: '**/awaiting_ack', in: [v2.node_session*, v2.session], must: figure, reason: C5}
  - {at: '**/awaiting_comp', in: [v2.node_session*, v2.session], must: figure, reason: C5}

  # External servers
  - {at: '/result/*/*', in: [v2.monitoring_metrics, v2.monitoring_stats], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '/result/*', in: [v2.monitoring_node_metrics, v2.monitoring_node_stats], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '/result/*/*/*', in: [v2x.monitoring_stats_array], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '**/metrics/*', in: [v3.list_all_metrics], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '/*', in: [v3/v3.list_node_metrics, v3/v3.lookup_node_stats], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '/data/*', in: [v3-code/v3.list_node_metrics, v3-code/v3.lookup_node_stats], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '/*/node', in: [v3/v3.list_stats], must: text, elsewhere: true, reason: in the same object as the counters}
  - {at: '/data/*/node', in: [v3-code/v3.list_stats], must: text, elsewhere: true, reason: in the same object as the counters}
  - {at: '/*/*', in: [v3/v3.list_stats], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '/data/*/*', in: [v3-code/v3.list_stats], must: integer, elsewhere: true, reason: the counters of an external server are unknown}
  - {at: '**/clients', in: ['v2.monitoring_node*'], must: integer, elsewhere: true, reason: others may be connected}
  - {at: '**/connections', in: ['v3.*node*'], must: integer, elsewhere: true, reason: others may be connected}
  - {at: /result, in: ['v2.monitoring_node_listeners'], must: rows, elsewhere: true, reason: the listeners of an external server are unknown}
  - {at: '/result/*', in: ['v2.monitoring_listeners'], must: rows, elsewhere: true, reason: the listeners of an external server are unknown}
  - {at: '', in: [v3/v3.list_node_listeners], must: rows, elsewhere: true, reason: the listeners of an external server are unknown}
  - {at: /data, in: [v3-code/v3.list_node_listeners], must: rows, elsewhere: true, reason: the listeners of an external server are unknown}
  - {at: '**/listeners', in: [v3.list_listeners], must: rows, elsewhere: true, reason: the listeners of an external server are unknown}
  - {at: '**/expiry_interval', in: ['v3.*session*'], must: integer, elsewhere: true, reason: "a setting of the server; the document shows EMQ's default"}
  - {at: '**/config/1/value', in: [v3.get_all_configs], must: pattern, pattern: '^\d+$', elsewhere: true, reason: "retainer.max_payload_size; the document shows EMQ's default"}
  - {at: '**/1/value', in: ['v3.get_node_configs*'], must: pattern, pattern: '^\d+$', elsewhere: true, reason: as in the list of all nodes}

  # Secured servers
  - {at: '**/is_super', in: ['v3.*connections'], must: boolean, elsewhere: true, reason: the login of the replay may be a superuser}
  - {at: '**/recv_oct', in: ['v4.*client*', 'v5.*client*'], must: integer, elsewhere: true, reason: the login of the replay is part of the CONNECT}
  - {at: '**/listener', in: ['v4.*client*', 'v5.*client*'], must: text, elsewhere: true, reason: the replay may use any listener}
  - {at: '**/connections', in: ['v4.*node*', 'v5.*node*'], must: integer, elsewhere: true, reason: it includes offline sessions}
  - {at: /result/total_num, in: &v2_lists [v2.node_sessions, v2.node_subscriptions, v2.routes], must: integer, elsewhere: true, reason: &own the server has objects of its own}
  - {at: /result/total_page, in: *v2_lists, must: integer, elsewhere: true, reason: *own}
  - at: /meta/count
    in: &lists [v3.list_*sessions, v3.list_*subscriptions, v3.list_routes, v3.list_banned, v4.list_*, v5.list_*]
    must: integer
    elsewhere: true
    reason: *own
  - {at: /meta/hasnext, in: *lists, must: boolean, elsewhere: true, reason: *own}

lists:
  - {at: '/result/*', in: [v2.monitoring_listeners], any_order: true, reason: no order is defined; the document shows two}
  - {at: /result, in: [v2.monitoring_node_listeners], any_order: true, reason: no order is defined; the document shows two}
  - {at: '**/listeners', in: [v3.list_listeners], any_order: true, reason: no order is defined}
  - {at: '', in: [v3/v3.list_node_listeners], any_order: true, reason: no order is defined}
  - {at: /data, in: [v3-code/v3.list_node_listeners], any_order: true, reason: no order is defined}

  - {at: '/result/*', in: [v2x.configs], key: key, more: true, reason: the document shows the first of the keys}
  - {at: /result, in: [v2x.node_configs], key: key, more: true, reason: the document shows the first of the keys}
  - {at: '**/config', in: [v3.get_all_configs], key: key, more: true, reason: 'the document shows the keys of one application; behaviour of the reference: those of the broker beside them'}
  - {at: '', in: [v3/v3.get_node_configs*], key: key, more: true, reason: as in the list of all nodes}
  - {at: /data, in: [v3-code/v3.get_node_configs*], key: key, more: true, reason: as in the list of all nodes}
  - {at: /paths, in: [v2x.root], more: true, reason: the example shows the first of the paths}
  - {at: '', in: [v3/v3.list_all_api], key: path, more: true, reason: 'C17: extensions may follow the documented entries'}
  - {at: /data, in: [v3-code/v3.list_all_api], key: path, more: true, reason: 'C17: extensions may follow the documented entries'}

  - {at: '', in: [v3/v3.list_apps], key: app_id, more: true, elsewhere: true, reason: the API key that the replay uses is listed too}
  - {at: /data, in: [v3-code/v3.list_apps], key: app_id, more: true, elsewhere: true, reason: the API key that the replay uses is listed too}

  - {at: /result, in: [v2x.node_alarms], more: true, elsewhere: true, reason: a busy machine raises alarms of its own}
  - {at: '**/alarms', in: [v3.list_all_alarms], more: true, elsewhere: true, reason: a busy machine raises alarms of its own}
  - {at: '', in: [v3/v3.list_node_alarms], more: true, elsewhere: true, reason: a busy machine raises alarms of its own}
  - {at: /data, in: [v3-code/v3.list_node_alarms], more: true, elsewhere: true, reason: a busy machine raises alarms of its own}

  - {at: /result/objects, in: *v2_lists, more: true, elsewhere: true, reason: *own}
  - {at: /items, in: *lists, more: true, elsewhere: true, reason: *own}
  - {at: /data, in: *lists, more: true, elsewhere: true, reason: *own}
  - {at: /result, in: [v2.users], more: true, elsewhere: true, reason: *own}
  - {at: /data, in: [v3-code/v3.list_users], more: true, elsewhere: true, reason: *own}
  - {at: '', in: [v3/v3.list_users, v5.list_actions, v5.list_connectors], more: true, elsewhere: true, reason: *own}

  - {at: /result, in: [v2x.plugin_configs], key: key, more: true, reason: 'settings that EMQ did not have follow the documented ones'}

members:
  - {at: '', in: [v5.get_metrics], may: {'*': integer}, reason: the example shows some of the counters}
  - at: '**/*'
    in: [v3.*connections*]
    may: {recv_oct: integer, recv_cnt: integer, recv_pkt: integer, recv_msg: integer, send_oct: integer, send_cnt: integer, send_pkt: integer, send_msg: integer, send_pend: integer, mailbox_len: integer, heap_size: integer, reductions: integer}
    reason: the releases show the traffic of a connection in its row
  - at: '**/objects/*'
    in: [v2.node_session*, v2.session]
    may: {subscriptions: integer, inflight_len: integer, mqueue_len: integer, mqueue_dropped: integer, awaiting_rel_len: integer, deliver_msg: integer, enqueue_msg: integer}
    reason: 'C5: the names of 2.3.11 are in the same row'
  - at: '**/objects/*'
    in: [v2x.session_2_3]
    may: {inflight_queue: figure, message_queue: figure, message_dropped: figure, awaiting_rel: figure, awaiting_ack: figure, awaiting_comp: figure}
    reason: 'C5: the names of 2.1 are in the same row'

shifted:
  - {at: '**/until', in: [v3.list_banned, v3.create_banned], reason: an expired ban is not listed}

# Examples whose documented response contradicts the contract. They are sent, and must return what the contract says.
overruled:
  - {example: v3/v3.pagination, set: {/meta/count: 0}, reason: 'a page without rows that counts two is a sample of the shape; count is that of the rows'}
  - {example: v3/v3.get_node_configs, as: v3.get_node_configs_corrected, reason: 'C12: the entries, not the bare success value'}
  - {example: v3-code/v3.get_node_configs, as: v3.get_node_configs_corrected, reason: 'C12: the entries, not the bare success value'}

# Examples about plugins that a server may not have: without the plugin, it must return this error.
absent:
  - {plugin: emq_auth_http, in: [v2x.plugin_configs, v2x.plugin_configs_update], status: 200, answer: {code: 102, message: unknown}, elsewhere: true, reason: an external server may lack HTTP authentication}

# The parts of an answer that have a row for each node of a cluster. Exactly the members that "of" names must have one, and each is
# compared with the example's row (Nodes in volatile.go).
nodes:
  - at: /result
    in: [v2.management_nodes, v2.monitoring_nodes, v2.monitoring_listeners, v2.monitoring_metrics, v2.monitoring_stats, v2x.monitoring_stats_array, v2x.configs]
    of: all
    reason: &each each node reports its own state
  - at: ''
    in: [v3/v3.list_brokers, v3/v3.list_nodes*, v3/v3.list_listeners, v3/v3.list_all_metrics, v3/v3.list_stats, v3/v3.get_all_configs, v3/v3.list_all_alarms,
      v5.list_nodes, v5.get_stats]
    of: all
    reason: *each
  - at: /data
    in: [v3-code/v3.list_brokers, v3-code/v3.list_nodes*, v3-code/v3.list_listeners, v3-code/v3.list_all_metrics, v3-code/v3.list_stats,
      v3-code/v3.get_all_configs, v3-code/v3.list_all_alarms, v4.list_nodes, v4.list_brokers]
    of: all
    reason: *each
  - {at: '', in: [v3/v3.list_all_plugins], of: all, reason: *each}
  - {at: /data, in: [v3-code/v3.list_all_plugins], of: all, reason: *each}
  - {at: /node_metrics, in: [v5.get_rule_metrics], of: all, reason: *each}

  - {at: /items, in: [lacewing.list_nodes], of: all, differ: [leader, self], reason: 'one node leads, and one has answered'}
  - {at: /items/*/links, in: [lacewing.list_nodes], of: others, reason: a node has a link to each other node}
  - {at: '**/nodes', in: ['lacewing.*_sink', lacewing.list_sinks, lacewing.*_access_rules, lacewing.set_plugin_loaded], of: all, reason: *each}
  - {at: /items, in: [lacewing.list_connectors, lacewing.test_reachability, lacewing.test_plugin], of: all, reason: *each}
  - {at: /items, in: [lacewing.list_plugin_states, lacewing.list_overrides], of: all, several: true, reason: *each}
  - {at: /items, in: [lacewing.list_listeners], of: servers, several: true, reason: &closed a tiebreaker opens no listener for clients}
  - {at: /endpoints, in: [lacewing.get_setup], of: servers, several: true, reason: *closed}
  - {at: /items, in: [lacewing.get_usage], of: all, set_up: [holders], reason: the session is on one node}
  - {at: /series, in: [lacewing.get_history], of: all, reason: *each}

any_server:
  - {at: '**/node', in: ['lacewing.*_stream', lacewing.list_streams], reason: the cluster chooses the home of a stream}

# With the addresses of several nodes, a request goes to other nodes than its setup, except for these examples.
local:
  - {in: [v5.get_status, lacewing.log_in, lacewing.get_login, lacewing.import_device_users, lacewing.try_rule], reason: the answer names the node that has got the request}

# Other reads are repeated for a moment while they differ.
immediate:
  - in: [v2.users, v2x.user, v3.list_users, v3.list_apps, v3.lookup_app, v3.list_banned, v4.list_users, v4.get_user, v4.list_access_rules,
      v5.list_bans, v5.list_users, v5.get_user, v5.list_user_rules, v5.get_user_rules, lacewing.list_bans, lacewing.list_device_users,
      lacewing.get_access_rule*, lacewing.list_access_rule_versions, lacewing.*_user_access, lacewing.get_common_access,
      lacewing.list_admins, lacewing.list_api_keys]
    reason: a change of bans, device users, access rules or accounts applies on every reachable node when it returns

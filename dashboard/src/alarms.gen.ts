// Code generated from internal/alarm by go test ./conformance/docs -run TestAlarmPageList -update. DO NOT EDIT.
import type { ViewName } from './route'

/** The view that deals with each alarm, unless it is the list of nodes. */
export const alarmViews = new Map<string, ViewName>([
	['access_rules_differ', 'acl'],
	['access_rules_invalid', 'acl'],
	['acme_failed', 'certificates'],
	['audit_log', 'audit'],
	['auth_plugins_differ', 'plugins'],
	['bridge_loop', 'connectors'],
	['crl_expired', 'certificates'],
	['crl_rejected', 'certificates'],
	['crls_differ', 'certificates'],
	['dead_letters', 'connectors'],
	['invalid_wills', 'schemas'],
	['outbox_drops', 'connectors'],
	['plugin_away', 'plugins'],
	['plugin_failed', 'plugins'],
	['queue_high_watermark', 'connectors'],
	['rule_conflict', 'rules'],
	['rule_errors', 'rules'],
	['rule_files_differ', 'rules'],
	['rule_invalid', 'rules'],
	['rule_placeholders', 'rules'],
	['schema_problems', 'schemas'],
	['script_errors', 'plugins'],
	['sink_conflict', 'sinks'],
	['sink_unreadable', 'sinks'],
	['sparkplug_birth_refused', 'topics'],
	['sparkplug_unknown_metric', 'rules'],
	['tenant_quota', 'tenants'],
	['validation_failures', 'events'],
])

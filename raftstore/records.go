package raftstore

import (
	"bytes"
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// ConnectorScope is the scope of [Config] that holds the definitions, states and leases of bridges and other connectors.
const ConnectorScope = "connectors"

// Nothing writes or reads the cluster-wide states of these pseudo-plugins, but the metadata of 0.11.0 and earlier releases has them.
// They must stay in recordKinds, or they would count as an operator's data and prevent a join.
const (
	upgradedName   = "$upgraded"
	replicatesName = "$replicates"
)

// A recordKind is a kind of internal record that is stored in a table with another purpose. That layout is part of the stored format.
// Give new state a table or field of its own instead, behind a feature level.
type recordKind struct {
	table Table  // Credentials, PluginStates, PluginConfigs or Config
	scope string // the first part of a row's key; for a credential, its kind
	key   string // the beginning of the second part
	pair  string // if set, the record is a pair with this key inside a plugin's configuration

	// restore edits the state of a backup before it replaces the current one.
	restore func(restoration, recordKind) error
	// isOperatorData means that a join, which deletes all records of the joining node, needs the operator's confirmation.
	isOperatorData bool
	// isLeased means that a write waits for the leases of the other nodes. Only credentials support it.
	isLeased bool
}

// eachNode stands for the scopes of all nodes. Such a record shares the fate of its node's other rows.
const eachNode = "*"

// recordKinds declares every kind of internal record.
var recordKinds = []recordKind{
	{table: Credentials, scope: lockKind, restore: restoration.keepCurrent},
	{table: Credentials, scope: logoutKind, restore: restoration.addCurrent, isLeased: true},
	{table: Credentials, scope: secretKind, restore: restoration.mergeSecrets},
	{table: Credentials, scope: clientListKind, restore: restoration.keepCurrent},
	{table: Credentials, scope: importName, restore: restoration.takeBackup, isOperatorData: true},

	{table: PluginStates, scope: Cluster, key: upgradedName, restore: restoration.takeBackup},
	{table: PluginStates, scope: Cluster, key: replicatesName, restore: restoration.takeBackup},
	{table: PluginStates, scope: Cluster, key: restoringName, restore: restoration.keepCurrent},
	{table: PluginStates, scope: aclFileScope, restore: restoration.reassignACLFiles},
	{table: PluginStates, scope: eachNode, key: inheritedPrefix, restore: restoration.takeBackup},

	{table: PluginConfigs, scope: Cluster, key: importName, restore: restoration.resealSetup, isOperatorData: true},
	{table: PluginConfigs, scope: Cluster, pair: loadKey, restore: restoration.takeBackup, isOperatorData: true},
	{table: PluginConfigs, scope: eachNode, pair: FromFile, restore: restoration.takeBackup, isOperatorData: true},

	{table: Config, scope: intentScope, restore: restoration.completeIntent, isOperatorData: true},
	{table: Config, scope: ConnectorScope, restore: restoration.takeBackup, isOperatorData: true},
}

func (k recordKind) prefix() string { return pairKey(k.scope, k.key) }

// countOperatorRows returns how many rows of a table an operator has caused.
func countOperatorRows[V any](table Table, rows tree.Map[V]) int {
	count := tree.Len(rows)
	for _, k := range recordKinds {
		if k.table == table && !k.isOperatorData {
			count -= tree.Rank(rows, k.prefix()+"\xff") - tree.Rank(rows, k.prefix())
		}
	}
	return count
}

// putsLeasedRecord reports whether the body of a cmdPutCredential has a leased kind. It does not decode the body, because it runs
// before each such entry is stored.
func putsLeasedRecord(body []byte) bool {
	return slices.ContainsFunc(recordKinds, func(k recordKind) bool {
		return k.isLeased && bytes.Contains(body, []byte(`{"cred":{"kind":"`+k.scope+`"`))
	})
}

// restoration is a restore in progress. The rows of the backup's nodes still have their original scopes.
type restoration struct {
	store   *Store
	current View
	next    *state // begins as the state of the backup
	from    *backupRecord
	theirs  *sealer // has the key of the backup
}

// takeBackup lets the records of the backup replace the current ones.
func (restoration) takeBackup(recordKind) error { return nil }

// keepCurrent discards the records of the backup, and keeps the current ones.
func (r restoration) keepCurrent(k recordKind) error { return r.copyCurrent(k, true) }

// addCurrent keeps the records of both. The current ones take precedence.
func (r restoration) addCurrent(k recordKind) error { return r.copyCurrent(k, false) }

func (r restoration) copyCurrent(k recordKind, clearFirst bool) error {
	switch k.table {
	case Credentials:
		copyRows(&r.next.creds, r.current.s.creds, k.prefix(), clearFirst)
	case PluginStates:
		copyRows(&r.next.states, r.current.s.states, k.prefix(), clearFirst)
	case PluginConfigs:
		copyRows(&r.next.plugins, r.current.s.plugins, k.prefix(), clearFirst)
	case Config:
		copyRows(&r.next.config, r.current.s.config, k.prefix(), clearFirst)
	default:
		return invalid("table %d cannot hold internal records", k.table)
	}
	return nil
}

func copyRows[V any](to *tree.Map[V], from tree.Map[V], prefix string, clearFirst bool) {
	if clearFirst {
		tree.WalkPrefix(*to, prefix, func(key string, _ V) { *to = tree.Delete(*to, key) })
	}
	tree.WalkPrefix(from, prefix, func(key string, row V) { *to = tree.Put(*to, key, row) })
}

// Package services names the parts of the management service. An API's adapter gets them as one [Set].
package services

import (
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/impl/admin/auditlog"
	"github.com/lacewing-mqtt/lacewing/impl/admin/backup"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/admin/nodes"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/impl/admin/sites"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/impl/admin/tenants"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/checklist"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/events"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/explain"
)

// Set holds the operations of a node, by subject.
type Set struct {
	Cluster      *admin.Cluster
	Accounts     *accounts.Service // admin users, API keys and logins
	Audit        *auditlog.Log
	Access       *access.Service // access rules and device users
	Bans         *access.Bans
	Lists        access.Lists // the access rules of users
	Groups       access.Groups
	UserImports  access.UserImports
	Clients      *clients.Service // connections, sessions, subscriptions and messages
	Publisher    clients.Publisher
	Delayed      clients.Delayed
	Nodes        *nodes.Service      // metrics, alarms, listeners, draining and removal
	Settings     *settings.Service   // configuration and plugins
	Connectors   *connectors.Service // bridges, running connectors and dead letters
	Rules        *connectors.Rules   // rules and sinks
	Backfills    connectors.Backfills
	Integrations connectors.Integrations // connectors and actions of API v5
	Schemas      connectors.Schemas      // and validations
	Streams      *streams.Service        // recorded messages
	Sites        *sites.Service          // brokers that report to this one
	Tenants      *tenants.Service
	Backups      *backup.Service
	Imports      *imports.Service   // lacewing migrate
	Monitor      *diagnosis.Monitor // alerts, top lists and history
	Events       *events.Log
	Explainer    *explain.Explainer
	Checklist    *checklist.Checker
}

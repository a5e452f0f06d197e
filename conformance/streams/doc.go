// Package streams tests streams through the API and lacewing ctl, on standalone nodes and on clusters.
package streams

// Package load generates and verifies MQTT traffic for the fault injection suites. It has an MQTT client that shares no
// code with the engine, publishers and subscribers that keep their session state across connections, and a ledger that
// records which messages were acknowledged and which were delivered.
package load

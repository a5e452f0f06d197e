// Package connectors tests web hooks, bridges and session adoption on complete nodes. The peers are web servers, a real
// mosquitto, and scripted remote brokers.
package connectors

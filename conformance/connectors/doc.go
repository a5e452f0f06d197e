// Package connectors tries web hooks and bridges on whole nodes: against web servers, a real mosquitto, and far ends
// that do what a test tells them.
package connectors

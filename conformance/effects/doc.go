// Package effects checks that a running node does what its metrics and settings say. Real packets must change every
// metric by exactly the right amount, every key that can be set at run time must have an effect that a client can see,
// and API calls must reach the clients. Invalid input and heavy load may harm only the client that sends them.
package effects

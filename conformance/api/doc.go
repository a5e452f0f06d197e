// Package api is the executable contract of REST API v2 to v5 and the Lacewing API.
//
// It replays the examples of the OpenAPI documents against a server. For each example it sets up the state that the
// example shows, using MQTT clients and the API itself, then sends the request as written and compares the status and
// body. Values that depend on the time, process, port or machine are compared by format only, and volatile.yaml lists
// each of them with its reason. The package needs only addresses and credentials, so its tests and tools/contract run
// the same replay. On a cluster, it sets each example up through one node, and sends the request to others.
//
// The tests start their own nodes. Besides the replay, they run one scenario per management operation through both API
// versions, cover the contradictions in the EMQ documentation, and send malformed and unauthenticated requests. Every
// response is validated against the OpenAPI document that the node serves.
package api

// Package emqx tests what programs written for EMQX 4 and 5 need, on running nodes: the REST APIs v4 and v5, the access
// rules of single users, and the file of API keys.
package emqx

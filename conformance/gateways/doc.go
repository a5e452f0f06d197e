// Package gateways tests the STOMP, MQTT-SN, CoAP and LwM2M gateways of a running node with third-party clients. The
// requirements of each standard are tested in the gateway's own package and listed in its statements.tsv.
package gateways

// Package mqtt is the black-box MQTT conformance suite: it has at least one test for every normative statement of MQTT
// 3.1.1 and 5.0 that applies to a server, and checks that coverage against statements.tsv.
//
// The suite connects to the broker over TCP and WebSocket only. It has its own client (the *_test.go files of this
// directory) and its own codec, which share no code with the engine under test. See README.md for how to run it, how to
// point it at another broker, and how to add a test.
package mqtt

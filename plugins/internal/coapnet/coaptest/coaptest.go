// Package coaptest provides a scripted CoAP device for tests in a testing/synctest bubble. The only thing it does by
// itself is answer pings.
package coaptest

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// Device is a CoAP device. To change its address, assign another Peer.
type Device struct {
	*plugintest.Peer
	T  testing.TB
	id uint16
}

// Request returns a confirmable request. The segments and parameters of uri are not unescaped.
func (d *Device) Request(code codes.Code, uri, payload string) *coapnet.Message {
	path, query, hasQuery := strings.Cut(uri, "?")
	m := d.Message(code, fmt.Append(nil, d.id), payload).WithStrings(message.URIPath, strings.Split(path, "/")...)
	if hasQuery {
		m.WithStrings(message.URIQuery, strings.Split(query, "&")...)
	}
	return m
}

// Message returns a confirmable message with the next ID.
func (d *Device) Message(code codes.Code, token []byte, payload string) *coapnet.Message {
	d.id++
	return &coapnet.Message{Code: code, MessageID: int32(d.id), Token: token, Payload: []byte(payload)}
}

// Say sends a message.
func (d *Device) Say(m *coapnet.Message) { d.Send(m.Encode()) }

// Take returns the next message other than a ping, or nil.
func (d *Device) Take() *coapnet.Message {
	d.T.Helper()
	for datagram := d.Next(); datagram != nil; datagram = d.Next() {
		m, err := coapnet.Decode(datagram)
		if err != nil {
			d.T.Fatalf("% x: %v", datagram, err)
		}
		if m.Type != message.Confirmable || m.Code != codes.Empty {
			return m
		}
		d.Reset(m)
	}
	return nil
}

// Want returns the next message, and fails the test unless it has that type and code.
func (d *Device) Want(t message.Type, code codes.Code) *coapnet.Message {
	d.T.Helper()
	m := d.Take()
	if m == nil || m.Type != t || m.Code != code {
		d.T.Fatalf("got %v, want %v %v", (*message.Message)(m), t, code)
	}
	return m
}

// WantNothing fails the test if a message is pending.
func (d *Device) WantNothing() {
	d.T.Helper()
	if m := d.Take(); m != nil {
		d.T.Fatalf("got %v, want nothing", (*message.Message)(m))
	}
}

// Lose discards the pending datagrams and returns their number.
func (d *Device) Lose() (n int) {
	for d.Next() != nil {
		n++
	}
	return n
}

// Ask sends a request, and fails the test unless its acknowledgment has the code want.
func (d *Device) Ask(m *coapnet.Message, want codes.Code) *coapnet.Message {
	d.T.Helper()
	d.Say(m)
	got := d.Want(message.Acknowledgement, want)
	if got.MessageID != m.MessageID || want != codes.Empty && !bytes.Equal(got.Token, m.Token) {
		d.T.Fatalf("%v does not answer %v", (*message.Message)(got), (*message.Message)(m))
	}
	return got
}

// Do builds a request with Request and sends it with Ask.
func (d *Device) Do(code codes.Code, uri, payload string, want codes.Code) *coapnet.Message {
	d.T.Helper()
	return d.Ask(d.Request(code, uri, payload), want)
}

// Ack acknowledges a message.
func (d *Device) Ack(m *coapnet.Message) {
	d.Say(&coapnet.Message{Type: message.Acknowledgement, MessageID: m.MessageID})
}

// Reset rejects a message.
func (d *Device) Reset(m *coapnet.Message) {
	d.Say(&coapnet.Message{Type: message.Reset, MessageID: m.MessageID})
}

// Respond sends m as the piggybacked response to a request.
func (d *Device) Respond(request, m *coapnet.Message) {
	m.Type, m.MessageID, m.Token = message.Acknowledgement, request.MessageID, request.Token
	d.Say(m)
}

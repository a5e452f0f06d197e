package stomp

import (
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Reasons for the end of a connection, beside those of the engine. The listener counts each.
const (
	reasonSubscriptions = "max_subscriptions"
	reasonTransactions  = "transaction_limit"
	reasonSendTimeout   = "send_timeout"
	reasonRefused       = "refused" // by the engine, and not for access rules
)

// receipt is the header receipt of a frame, which may be empty.
type receipt struct {
	id     string
	wanted bool
}

func (f *frame) receipt() receipt {
	id, wanted := f.lookup("receipt")
	return receipt{id, wanted}
}

// frame is the RECEIPT; nil if none is wanted.
func (r receipt) frame() *frame {
	if !r.wanted {
		return nil
	}
	return &frame{command: "RECEIPT", headers: []header{{"receipt-id", r.id}}}
}

// fault is an error that the client is told.
type fault struct {
	reason  string // for which the connection ends; "": it stays
	text    string
	headers []header
}

func faultf(reason, format string, args ...any) *fault {
	return &fault{reason: reason, text: fmt.Sprintf(format, args...)}
}

func malformed(format string, args ...any) error {
	return faultf(engine.ReasonProtocol, format, args...)
}

func tooLong(what string) error { return faultf(engine.ReasonTooLarge, "%s too long", what) }

// refusal is the error for a code of the engine; nil if that is no failure.
func refusal(code packet.ReasonCode) error {
	switch {
	case !code.Failed():
		return nil
	case code == packet.NotAuthorized:
		return faultf(engine.ReasonNotAllowed, "Not authorized")
	}
	return faultf(reasonRefused, "Refused: %v", code)
}

func (e *fault) Error() string { return e.text }

// frame is the ERROR that answers a frame with the receipt r.
func (e *fault) frame(r receipt) *frame {
	f := &frame{command: "ERROR", headers: slices.Clone(e.headers)}
	if r.wanted {
		f.add("receipt-id", r.id)
	}
	f.add("content-type", "text/plain")
	f.add("message", e.text)
	f.setBody([]byte(e.text))
	return f
}

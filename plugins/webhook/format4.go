package webhook

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// inFormat4 returns the fields of an event as EMQX 4 sends them. m is the message that the event is about, or nil.
func (b body) inFormat4(node string, m *engine.Message) map[string]any {
	out := map[string]any{"action": b.Action, "node": node}
	if c := b.clientFields; c != nil {
		out["clientid"], out["username"] = c.ClientID, nameOrNull(c.Username, c.hasUsername)
	}
	if !b.connectedAt.IsZero() {
		out["connected_at"], out["connection"] = b.connectedAt.UnixMilli(), b.Connection
		if c := b.connected; c != nil {
			out["keepalive"], out["ipaddress"], out["proto_ver"] = c.KeepAlive, c.Address, c.Version
		} else {
			out["disconnected_at"] = time.Now().UnixMilli()
		}
	}
	if m != nil {
		out["from_client_id"], out["from_username"] = m.From, nameOrNull(m.Username, m.HasUsername)
		out["qos"], out["retain"], out["payload"], out["ts"] = b.QoS, b.Retain, b.Payload, m.At.UnixMilli()
		if b.Binary != nil {
			out["payload_base64"] = b.Binary
		}
	}
	for name, value := range map[string]any{"reason": b.Reason, "topic": b.Topic, "opts": b.Opts} {
		if value != nil && value != "" {
			out[name] = value
		}
	}
	return out
}

func nameOrNull(name string, has bool) any {
	if !has {
		return nil
	}
	return name
}

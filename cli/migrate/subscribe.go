package migrate

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const (
	// responseTimeout limits the wait for each response of the broker.
	responseTimeout = 20 * time.Second
	// quietPeriod is how long no new retained message must arrive before the set counts as complete. MQTT does not mark
	// the last one.
	quietPeriod = 2 * time.Second
)

var errSubscriptionRefused = errors.New("refused by the broker")

// subscription is a request for retained messages.
type subscription struct {
	filter       string
	qos          packet.QoS
	maxUnflagged int // number of topics for which a message without the retain flag is collected too
}

// received holds the messages that a broker sent to a new subscription, by topic.
type received struct {
	retained  map[string]*engine.Message
	unflagged map[string]*engine.Message // the first message without the retain flag
	live      int                        // number of messages without the retain flag
}

// add records a message, and reports whether its topic is new. EMQ also sets the retain flag on live messages, so only
// a new topic shows that stored messages are still arriving.
func (r *received) add(p *packet.Publish, maxUnflagged int) (isNew bool) {
	name, list := string(p.Topic), r.retained
	if !p.Retain {
		if r.live, list = r.live+1, r.unflagged; list[name] != nil || len(list) >= maxUnflagged {
			return false
		}
	}
	if len(p.Payload) == 0 {
		return false
	}
	isNew = list[name] == nil
	list[name] = &engine.Message{
		Topic: name, Payload: p.Payload, QoS: p.QoS, Retain: true, Properties: p.Properties,
		HasExpiry: p.HasExpiry, Expiry: p.Expiry, At: time.Now(),
	}
	return isNew
}

// subscribe returns the messages that a broker sends at once to a new subscription. It tries MQTT 5 and then 3.1.1,
// and uses a clean session so that nothing remains on the broker.
func subscribe(ctx context.Context, u *url.URL, request subscription) (received, error) {
	address, secure, ok := mqttclient.Endpoint(u)
	if !ok {
		return received{}, errors.New("the address must be mqtt://HOST:PORT or mqtts://HOST:PORT")
	}
	var tlsConfig *tls.Config
	if secure {
		tlsConfig = new(tls.Config)
	}
	password, hasPassword := u.User.Password()
	hello := packet.Connect{
		CleanStart: true, KeepAlive: 600, ClientID: "lacewingmigrate" + rand.Text()[:8],
		Username: u.User.Username(), HasUsername: u.User != nil, Password: []byte(password), HasPassword: hasPassword,
	}
	var loginErr error
	for _, v := range []packet.Version{packet.V5, packet.V311} {
		conn, err := mqttclient.Dial(ctx, address, tlsConfig, responseTimeout)
		if err != nil {
			return received{}, err
		}
		defer conn.Close() // an error in closing cannot affect the result
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		c := mqttclient.New(conn, mqttclient.Options{Version: v, Timeout: responseTimeout, MaxSize: packet.MaxRemaining, BufferSize: 64 << 10})
		if _, loginErr = c.Connect(hello); loginErr == nil {
			return collectRetained(c, request)
		}
	}
	return received{}, fmt.Errorf("login failed: %w", loginErr)
}

// collectRetained subscribes and gathers retained messages. After a quiet period it sends a ping and waits for the
// response, so that a stalled broker is not mistaken for one that has sent everything.
func collectRetained(c *mqttclient.Conn, request subscription) (received, error) {
	found := received{retained: map[string]*engine.Message{}, unflagged: map[string]*engine.Message{}}
	ack := func(kind packet.Type, id uint16) error { return c.Send(&packet.Ack{Kind: kind, PacketID: id}) }
	err := c.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: request.filter, QoS: request.qos}}})
	last, granted, pinged := time.Now(), false, false
	for err == nil {
		if granted && !pinged && !c.WaitForInput(last.Add(quietPeriod)) {
			pinged, err = true, c.Send(new(packet.Pingreq))
			continue
		}
		var p packet.Packet
		if p, err = c.Receive(); err != nil {
			break
		}
		switch p := p.(type) {
		case *packet.Suback:
			last, granted = time.Now(), true
			if len(p.Codes) != 1 || p.Codes[0].Failed() {
				err = errSubscriptionRefused
			}
		case *packet.Publish:
			if found.add(p, request.maxUnflagged) {
				last = time.Now()
			}
			switch p.QoS {
			case 1:
				err = ack(packet.TypePuback, p.PacketID)
			case 2:
				err = ack(packet.TypePubrec, p.PacketID)
			}
		case *packet.Ack:
			err = ack(packet.TypePubcomp, p.PacketID)
		case *packet.Pingresp:
			pinged = false
			if time.Since(last) >= quietPeriod {
				return found, c.Send(new(packet.Disconnect))
			}
		case *packet.Disconnect:
			err = p.Code
		}
	}
	return received{}, fmt.Errorf("subscription to %s: %w", request.filter, err)
}

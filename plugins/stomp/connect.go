package stomp

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const (
	// minBeat is the shortest heart-beat interval that a client can request.
	minBeat = 100 * time.Millisecond
	// maxUnacked limits the number of unacknowledged messages, even if the zone's max_inflight is higher.
	maxUnacked = 1000
)

// heartBeat holds the negotiated heart-beat intervals to and from the client. 0 disables a direction.
type heartBeat struct{ out, in time.Duration }

func (c *conn) connect(f *frame) error {
	v, err := agreeVersion(f)
	if err != nil {
		return err
	}
	var beat heartBeat
	if v == v10 {
		f.trimHeaders()
	} else if beat, err = agreeHeartBeat(f); err != nil {
		return err
	}
	session := "stomp-" + strings.ToLower(rand.Text()[:16])
	ack, err := c.login(session, f.get("login"), f.get("passcode"))
	if err != nil {
		return err
	}
	c.version = v
	c.wire.open(&frame{command: "CONNECTED", headers: []header{
		{"server", "emqx-stomp/1.2"},
		{"version", string(v)},
		{"heart-beat", fmt.Sprintf("%d,%d", beat.out.Milliseconds(), beat.in.Milliseconds())},
		{"session", session},
	}}, v, beat)
	c.tasks.Go(c.pump)
	// STOMP cannot pass the zone's server_keepalive to the client, so turn it off.
	for ack.ServerKeepAlive.Set && errors.Is(c.link.Client.SetKeepAlive(0), inproc.ErrBusy) {
		if err := c.awaitEngine(); err != nil {
			return err
		}
	}
	return nil
}

// login connects the client to the engine, with session as its client ID.
func (c *conn) login(session, login, passcode string) (*packet.Connack, error) {
	err := c.sendToEngine(&packet.Connect{
		ClientID: session, CleanStart: true, ReceiveMaximum: maxUnacked,
		Username: login, HasUsername: login != "", Password: []byte(passcode), HasPassword: passcode != "",
	})
	if err != nil {
		return nil, err
	}
	ack, ok := c.link.Next().(*packet.Connack)
	switch {
	case !ok:
		return nil, refusal(packet.UnspecifiedError)
	case ack.Code == packet.BadUserNameOrPassword || ack.Code == packet.NotAuthorized:
		return nil, faultf(engine.ReasonBadUser, "Login or passcode error!")
	}
	return ack, refusal(ack.Code)
}

func agreeVersion(f *frame) (version, error) {
	offers, ok := f.lookup("accept-version")
	if !ok {
		return v10, nil
	}
	var best version
	for offer := range strings.SplitSeq(offers, ",") {
		switch v := version(strings.TrimSpace(offer)); v {
		case v10, v11, v12:
			best = max(best, v)
		}
	}
	if best == "" {
		return "", &fault{engine.ReasonProtocol, "Supported protocol versions < 1.2", []header{{"version", "1.0,1.1,1.2"}}} // EMQ's wording
	}
	return best, nil
}

func agreeHeartBeat(f *frame) (heartBeat, error) {
	sends, wants, _ := strings.Cut(cmp.Or(f.get("heart-beat"), "0,0"), ",")
	in, inOK := interval(sends)
	out, outOK := interval(wants)
	if !inOK || !outOK {
		return heartBeat{}, malformed("Invalid heart-beat")
	}
	return heartBeat{out, in}, nil
}

func interval(milliseconds string) (time.Duration, bool) {
	n, err := strconv.ParseUint(strings.TrimSpace(milliseconds), 10, 32)
	if err != nil || n == 0 {
		return 0, err == nil
	}
	return max(time.Duration(n)*time.Millisecond, minBeat), true
}

package bridge

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// This file has the addresses of a bridge, and the order in which it tries them.

const maxAddresses = 16

// A target is one address of the remote broker.
type target struct {
	address string
	digest  string   // of the address and the username
	sharing []string // the digests of the addresses that lead to the same session, including this one
}

var (
	urlWithPath = lazyregexp.New(`://.*[/?]`)
	nextAddress = lazyregexp.New(`^(\s|[a-z]+://)`)
)

// splitAddresses returns at least one address. A comma in the path or query of a URL belongs to it, unless a space or a scheme follows.
func splitAddresses(list string) (all []string) {
	if beforeQuery, _, _ := strings.Cut(list, "?"); strings.Contains(beforeQuery, "@") { // a part of a password must not become an address
		return []string{list}
	}
	for part := range strings.SplitSeq(list, ",") {
		if n := len(all); n > 0 && urlWithPath().MatchString(all[n-1]) && !nextAddress().MatchString(part) {
			all[n-1] += "," + part
		} else if part = strings.TrimSpace(part); part != "" {
			all = append(all, part)
		}
	}
	if len(all) == 0 {
		return []string{""}
	}
	return all
}

func checkAddresses(list string) error {
	if len(splitAddresses(list)) > maxAddresses {
		return fmt.Errorf("must have at most %d addresses", maxAddresses)
	}
	return nil
}

func newTargets(list, username string, shareSession bool) (all []target) {
	var digests []string
	for _, address := range splitAddresses(list) {
		digest := outbox.Digest(address, username)
		all, digests = append(all, target{address, digest, []string{digest}}), append(digests, digest)
	}
	for i := 0; shareSession && i < len(all); i++ {
		all[i].sharing = digests
	}
	return all
}

// hasOneSession reports whether all addresses lead to the same session.
func (s *settings) hasOneSession() bool { return len(s.targets[0].sharing) == len(s.targets) }

// redactAddress removes the credentials and the query strings, which may contain secrets, from a list of addresses.
func redactAddress(list string) string {
	if !strings.ContainsAny(list, "@?") {
		return list
	}
	all := splitAddresses(list)
	for i, address := range all {
		address, _, _ = strings.Cut(address, "?")
		all[i] = address[strings.LastIndexByte(address, '@')+1:]
	}
	return strings.Join(all, ",")
}

// MaskAddress returns the value of the key address as the API shows it: without secrets, and with a mark if it had any.
func MaskAddress(list string) string {
	masked := redactAddress(list)
	if masked != list {
		masked += "?" + config.Stars
	}
	return masked
}

// A round is a series of attempts without a pause. It tries each address in order, with all concessions.
type round struct {
	index    int         // of the target of the next attempt
	conceded concessions // for that attempt
	telling  error       // the most telling failure at that target
	earlier  error       // the failures at the previous targets
}

// fail records the failure of an attempt. It returns nil if another attempt follows, and otherwise the error of the whole round.
func (r *round) fail(a attempt, err error, hasDialed bool) error {
	if r.telling == nil || rankFailure(err) >= rankFailure(r.telling) {
		r.telling = err
	}
	netErr, ok := errors.AsType[net.Error](err)
	skips := ok && netErr.Timeout() && r.index+1 < len(a.targets) // each concession would cost another timeout
	if next, retry := a.concede(err); retry && hasDialed && !skips {
		r.conceded = next
		return nil
	}
	if err = r.telling; len(a.targets) > 1 {
		err = fmt.Errorf("%s: %w", redactAddress(a.target.address), err)
	}
	if r.earlier != nil {
		err = fmt.Errorf("%w; %w", r.earlier, err)
	}
	if *r = (round{index: r.index + 1, earlier: err}); r.index < len(a.targets) {
		return nil
	}
	*r = round{}
	return err
}

// rankFailure says how much the failure of an attempt tells an operator.
func rankFailure(err error) int {
	refused, ok := errors.AsType[*mqttclient.RefusedError](err)
	switch {
	case !ok, refused.Code == packet.RetainNotSupported, refused.Code == packet.QoSNotSupported: // the next attempt has done without
		return 0
	case refused.Code == packet.UnsupportedProtocolVersion:
		return 1
	case refused.Legacy:
		return 2
	}
	return 3
}

// refusal words a CONNACK with a failure code for an operator.
type refusal struct{ *mqttclient.RefusedError }

func (r refusal) Error() string {
	if r.Code == packet.UnsupportedProtocolVersion {
		return "the remote broker refused the connection (check proto_ver and bridge_mode): " + r.Code.Error()
	}
	return "the remote broker refused the connection: " + r.Code.Error()
}

func (r refusal) Unwrap() error { return r.RefusedError }

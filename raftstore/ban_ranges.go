package raftstore

import (
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// lengthKey returns the key of b in state.banLengths, which is the size of the address and the prefix length, both in
// bits. ok is false if b is not a ban on a range.
func (b Ban) lengthKey() (key string, ok bool) {
	if b.As != BanIPAddress {
		return "", false
	}
	p, err := netip.ParsePrefix(b.Who)
	return string([]byte{byte(p.Addr().BitLen()), byte(p.Bits())}), err == nil
}

// countBanLength adds delta to the number of banned ranges that have the prefix length of b.
func (s *state) countBanLength(b Ban, delta int) {
	key, ok := b.lengthKey()
	if !ok {
		return
	}
	if n, _ := tree.Get(s.banLengths, key); n+delta > 0 {
		s.banLengths = tree.Put(s.banLengths, key, n+delta)
	} else {
		s.banLengths = tree.Delete(s.banLengths, key)
	}
}

// addressBans calls f for the ban on addr and for those on the ranges that contain it. It makes one lookup for each prefix
// length in use, however many ranges are banned.
func (s *state) addressBans(addr netip.Addr, f func(Ban)) {
	if !addr.IsValid() || tree.Len(s.bans) == 0 {
		return
	}
	try := func(who string) {
		if b, ok := tree.Get(s.bans, pairKey(BanIPAddress, who)); ok {
			f(b)
		}
	}
	addr = ipaddr.Plain(addr)
	try(addr.String())
	tree.WalkPrefix(s.banLengths, string([]byte{byte(addr.BitLen())}), func(key string, _ int) {
		try(netip.PrefixFrom(addr, int(key[len(key)-1])).Masked().String())
	})
}

package raftstore

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAccessRuleVersions(t *testing.T) {
	s := open(t, Options{})
	put := func(number int) error {
		return s.PutAccessRules(t.Context(), AccessVersion{Number: number, Text: fmt.Append(nil, "rules ", number)})
	}
	for number := 1; number <= accessVersions+2; number++ {
		testkit.Must(t, put(number))
	}
	for _, number := range []int{accessVersions + 2, accessVersions + 4} {
		if err := put(number); !errors.Is(err, ErrExists) {
			t.Errorf("version %d: got %v, want ErrExists", number, err)
		}
	}
	if err := s.PutAccessRules(t.Context(), AccessVersion{Text: make([]byte, MaxAccessRules+1)}); !errors.Is(err, ErrInvalid) {
		t.Errorf("oversized rules: got %v, want ErrInvalid", err)
	}
	var backup bytes.Buffer
	testkit.Must(t, s.Backup(&backup))
	restored := open(t, Options{})
	testkit.Must(t, restored.Restore(&backup))
	for _, s := range []*Store{reopen(t, s), reopen(t, restored)} {
		all := s.View().AccessVersions()
		if latest, inUse := s.View().AccessRules(); len(all) != accessVersions || all[0].Number != 3 || !inUse || string(latest.Text) != "rules 22" {
			t.Errorf("got %d versions, latest %q, in use %t", len(all), latest.Text, inUse)
		}
	}
}

func TestAccessHistoryIsLimitedInBytes(t *testing.T) {
	s := &state{}
	for number := 1; number <= 5; number++ {
		s.putAccessRules(&putAccessRules{AccessVersion{Number: number, Text: make([]byte, 4)}, 20, 10})
	}
	if all := s.access.versions; len(all) != 2 || all[1].Number != 5 {
		t.Errorf("got %+v, want versions 4 and 5", all)
	}
}

func TestPutCredentialsIsAtomic(t *testing.T) {
	s := open(t, Options{Limits: Limits{Credentials: 3}})
	for _, c := range []struct {
		ids, hash string
		existing  Existing
		err       error
		want      string
	}{
		{"ab", "1", FailIfExisting, nil, "a1b1"},
		{"cb", "2", FailIfExisting, ErrExists, "a1b1"},
		{"acd", "3", ReplaceExisting, LimitError{"device users", 3}, "a1b1"},
		{"bc", "4", SkipExisting, nil, "a1b1c4"},
		{"a", "5", ReplaceExisting, nil, "a5b1c4"},
	} {
		var creds []Credential
		for _, id := range c.ids {
			creds = append(creds, Credential{Kind: "k", ID: string(id), Hash: Hash(c.hash)})
		}
		err, got := s.PutCredentials(t.Context(), creds, c.existing), ""
		s.View().EachCredential("k", "", func(c Credential) bool { got += c.ID + string(c.Hash); return true })
		if !errors.Is(err, c.err) || got != c.want {
			t.Errorf("%s: got %s and %v, want %s and %v", c.ids, got, err, c.want, c.err)
		}
	}
}

func TestBansThatDisconnect(t *testing.T) {
	s, now := open(t, Options{}), time.Now()
	empty := s.View()
	for _, b := range []Ban{
		{As: BanClientID, Who: "old"},
		{As: BanClientID, Who: "dated", Stored: now.UnixNano(), DropsWill: true},
		{As: BanUsername, Who: "eve", Until: now.Unix() + 60, Disconnect: true},
	} {
		testkit.Must(t, s.PutBan(t.Context(), b))
	}
	before, after := now.Add(-time.Second), now.Add(time.Second)
	for name, c := range map[string]struct {
		client            Subject
		connectedAt, at   time.Time
		disconnects, will bool
	}{
		"ban of an older release":  {Subject{ClientID: "old"}, after, now, false, false},
		"connected before the ban": {Subject{ClientID: "dated"}, before, now, false, true},
		"admitted against the ban": {Subject{ClientID: "dated"}, after, now, true, true},
		"exact":                    {Subject{Username: "eve"}, before, now, true, false},
		"folded":                   {Subject{Username: "EVE", FoldUsername: true}, before, now, true, false},
		"other spelling":           {Subject{Username: "EVE"}, before, now, false, false},
		"expired":                  {Subject{Username: "eve"}, before, now.Add(time.Hour), false, false},
	} {
		if got, will := s.View().Disconnects(c.client, c.connectedAt, c.at), s.View().DropsWill(c.client, c.at); got != c.disconnects || will != c.will {
			t.Errorf("%s: got disconnects=%v and drops the will=%v, want %v and %v", name, got, will, c.disconnects, c.will)
		}
	}
	testkit.Must(t, s.DeleteBan(t.Context(), BanClientID, "old"))
	var added []string
	s.View().NewBans(empty, func(b Ban) { added = append(added, b.Who) })
	if got := fmt.Sprint(added); got != "[dated eve]" {
		t.Errorf("got the new bans %s", got)
	}
}

// hashesOfSecret returns each supported kind of hash for the password "secret".
func hashesOfSecret(t testing.TB) []string {
	native, err1 := NewCredential("k", "id", "sha256", "secret")
	sum := md5.Sum([]byte("saltsecret"))
	digest, err2 := ForeignCredential("k", "id", Foreign{Algo: "md5", Salt: []byte("salt"), Sum: sum[:]})
	crypted, err3 := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	testkit.Must(t, errors.Join(err1, err2, err3))
	scramOnly, withoutScram := native, native
	scramOnly.Algo, scramOnly.Hash, withoutScram.Scram = algoScram, Hash(fmt.Sprintf("%x", native.Scram.StoredKey)), nil
	renewed := digest
	renewed.Salt, renewed.Scram = native.Salt, native.Scram
	return []string{
		native.HashText(), renewed.HashText(), scramOnly.HashText(), withoutScram.HashText(), digest.HashText(), string(crypted),
		// From mosquitto_passwd.
		"$7$101$ciSWr/QBZEHvxp17$TAXGI0AeMQXeU6KI5yNX0S93WihjV7C3ixGmKnp8yjdsBB76wVy6n3y/wQSl5gf7kkIT6bmSy/K/nlWpgyVOPg==",
		"$6$Nq/VBhC08KBbTdfM$fynvwnkh8bq7VkbXvW27GUwyEK7NybFvsaCPMNBrsr1F3TQK0bIegaGaux3IF4h4zgiFjhEYfglcI5SY7lmodQ==",
	}
}

func TestHashText(t *testing.T) {
	for _, text := range hashesOfSecret(t) {
		for range 2 { // as imported, and exported again
			c, err := ParseCredential("k", "id", text)
			if err != nil || !c.Check("secret") || c.Check("other") {
				t.Fatalf("%s: error %v, or the wrong password matches", text, err)
			}
			text = c.HashText()
		}
		if _, err := ParseCredential("k", "id", text[:len(text)-4]); !errors.Is(err, ErrInvalid) && !strings.Contains(text, "pbkdf2") { // a derived key has any length
			t.Errorf("truncated %s: got %v, want ErrInvalid", text, err)
		}
	}
}

func FuzzParseCredential(f *testing.F) {
	for _, text := range hashesOfSecret(f) {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCredential("k", "id", text)
		if err != nil {
			return
		}
		if again, err := ParseCredential("k", "id", c.HashText()); err != nil || again.HashText() != c.HashText() {
			t.Errorf("%q does not survive an export: %v", text, err)
		}
	})
}

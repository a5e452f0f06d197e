package v3

import (
	"encoding/json"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// TestRefusalsHaveEveryKind keeps the table whole, and no failure may look like
// success in either dialect.
func TestRefusalsHaveEveryKind(t *testing.T) {
	for k := range admin.NumKinds {
		if r, there := refusals[k]; !there || r.status == 0 {
			t.Errorf("kind %d has no entry", k)
		}
		for _, d := range []Dialect{Items, Coded} {
			status, body := Refusal(d, &admin.Error{Kind: k, Message: "m", Subject: "s"})
			text, err := json.Marshal(body)
			if err != nil {
				t.Fatal(err)
			}
			var got struct {
				Code    int    `json:"code"`
				Message string `json:"message"`
			}
			if _, plain := body.(string); !plain {
				if err := json.Unmarshal(text, &got); err != nil {
					t.Fatal(err)
				}
			}
			if status == 200 && got.Code == 0 {
				t.Errorf("kind %d is answered like success in %s: %s", k, d, text)
			}
			if d == Coded && got.Code != 0 && got.Message == "" {
				t.Errorf("kind %d has no message in %s", k, d)
			}
		}
	}
}

func TestNoLeaderShowsASpecificCause(t *testing.T) {
	for message, want := range map[string]string{admin.NoLeaderMessage: "no_leader", "disk full": "disk full"} {
		status, body := Refusal(Coded, &admin.Error{Kind: admin.Retryable, Message: message})
		if status != 503 || body != (envelope{Code: 101, Message: want}) {
			t.Errorf("%s: got %d %+v, want 503 with %q", message, status, body, want)
		}
	}
}

// Programs compare this word.
func TestFullTableIsQuotaExceeded(t *testing.T) {
	_, body := Refusal(Coded, admin.StoreError(raftstore.LimitError{Rows: "device users", Max: 3}))
	if want := (envelope{Code: 102, Message: "quota_exceeded"}); body != want {
		t.Errorf("got %+v, want %+v", body, want)
	}
}

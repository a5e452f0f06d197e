package authhttp

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
)

// granted reads an answer in JSON, with the members that services for EMQX have:
//
//	{"result": "allow", "is_superuser": false, "acl": [{"permission": "allow", "action": "publish", "topic": "dev/${clientid}"}],
//	 "expire_at": 1798761600, "client_attrs": {"site": "north"}}
//
// Only result has to be there. What is not understood is an error: it would allow too much.
func granted(a answer) (d engine.Decision, err error) {
	if a.status == http.StatusNoContent {
		return engine.Decision{Result: engine.Allow}, nil
	}
	var m struct {
		Result      string   `json:"result"`
		IsSuperuser bool     `json:"is_superuser"`
		ACL         any      `json:"acl"`
		ExpireAt    *float64 `json:"expire_at"`
		ClientAttrs any      `json:"client_attrs"`
	}
	if err := json.Unmarshal(a.body, &m); err != nil {
		return d, fmt.Errorf("the answer is no JSON as it has to be: %w", err)
	}
	switch m.Result {
	case "ignore":
		return engine.Decision{Why: "the web service ignores the client"}, nil
	case "deny":
		return engine.Decision{Result: engine.Deny, Why: "the web service answers deny"}, nil
	case "allow":
	default:
		return d, errors.New("result in the answer is none of allow, deny and ignore")
	}
	d = engine.Decision{Result: engine.Allow, Superuser: m.IsSuperuser, Attributes: grant.Attributes(m.ClientAttrs)}
	if d.Rules, err = grant.Rules(m.ACL); err != nil {
		return d, fmt.Errorf("acl in the answer: %w", err)
	}
	if m.ExpireAt != nil {
		if d.Until = grant.Moment(*m.ExpireAt); !d.Until.After(time.Now()) {
			return engine.Decision{Result: engine.Deny, Why: "expire_at in the answer is over"}, nil
		}
	}
	return d, nil
}

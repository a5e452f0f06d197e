package mosquitto

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// dynsecFile is a dynamic-security.json.
type dynsecFile struct {
	DefaultACLAccess struct{ PublishClientSend, PublishClientReceive, Subscribe bool }
	Clients          []dynsecClient
	Groups           []struct {
		Groupname      string
		Roles, Clients []dynsecLink
	}
	Roles          []dynsecRole
	AnonymousGroup string
	ChangeIndex    *int64 // written by mosquitto 2.1 and later
}

type dynsecClient struct {
	Username, ClientID string
	Disabled           bool
	Password, Salt     string
	Iterations         int
	Encoded            string `json:"encoded_password"`
	Roles              []dynsecLink
}

type dynsecRole struct {
	Rolename          string
	AllowWildcardSubs *bool
	ACLs              []dynsecACL
}

type dynsecACL struct {
	ACLType, Topic string
	Priority       int
	Allow          bool
}

// dynsecLink assigns a role to a client or group, or a client to a group.
type dynsecLink struct {
	Rolename, Username, Groupname string
	Priority                      *int
}

// byPriority sorts links into the order in which mosquitto checks them.
func byPriority(links []dynsecLink) []dynsecLink {
	unset := -1
	return slices.SortedStableFunc(slices.Values(links), func(a, b dynsecLink) int {
		return cmp.Or(cmp.Compare(*cmp.Or(b.Priority, &unset), *cmp.Or(a.Priority, &unset)),
			cmp.Compare(a.Rolename, b.Rolename), cmp.Compare(a.Groupname, b.Groupname))
	})
}

// dynsec adds the users and rules of a dynamic-security.json.
func (r *reader) dynsec(file, text string) error {
	var f dynsecFile
	if err := json.Unmarshal([]byte(text), &f); err != nil {
		return err
	}
	roles := r.roles(file, &f)
	r.policy.hasControl = true
	r.left(inventory.Rules, "$CONTROL/#", 1, "the commands of dynamic security are not served, so mosquitto_ctrl and management pages cannot change clients or roles; acl.conf denies these topics",
		"if a program manages clients through $CONTROL, have it use /api/lacewing/v1/device_users and /api/lacewing/v1/acl/user of the REST API")
	ofGroup, groupsOf := map[string][]dynsecLink{}, map[string][]dynsecLink{}
	for _, g := range f.Groups {
		if _, seen := ofGroup[g.Groupname]; seen || g.Groupname == "" {
			continue
		}
		ofGroup[g.Groupname] = byPriority(g.Roles)
		for _, c := range g.Clients {
			groupsOf[c.Username] = append(groupsOf[c.Username], dynsecLink{Groupname: g.Groupname, Priority: c.Priority})
		}
	}
	r.policy.anonymous = roles.rights(ofGroup[f.AnonymousGroup])
	r.whole(inventory.Users, file, 0, "")
	for _, c := range f.Clients {
		if _, seen := r.names[c.Username]; !seen {
			links := byPriority(c.Roles)
			for _, g := range byPriority(groupsOf[c.Username]) {
				links = append(links, ofGroup[g.Groupname]...)
			}
			u := rights{dynamic: true}
			if !c.Disabled && (c.ClientID == "" || validName(c.ClientID)) {
				u = roles.rights(links)
				u.clientID = c.ClientID
			}
			r.policy.users[c.Username] = &u
		}
		r.dynsecUser(file, c)
	}
	return nil
}

func (r *reader) dynsecUser(file string, c dynsecClient) {
	p, ok := parsePassword(cmp.Or(c.Encoded, fmt.Sprintf("$7$%d$%s$%s", c.Iterations, c.Salt, c.Password)))
	switch why := r.addUser(c.Username, p, ok && p.Algo != "plain" && !c.Disabled); {
	case c.Disabled:
		r.left(inventory.Users, file, 1, "the user is disabled", "")
	case why != "" && c.Encoded+c.Password != "":
		r.missing(inventory.Users, r.rowName(fmt.Sprintf("%s: %.64q", file, c.Username)), 1, why, "add the user with lacewing ctl users add")
	case why != "":
		r.left(inventory.Users, r.rowName(fmt.Sprintf("%s: %.64q", file, c.Username)), 1, why, "unless the user logs in by certificate, add it with lacewing ctl users add")
	case c.ClientID != "":
		r.bindings++
		r.inv.Settings["auth.user.binding."+strconv.Itoa(r.bindings)] = url.PathEscape(c.Username) + " " + url.PathEscape(c.ClientID)
		r.whole(inventory.Users, file, 1, "")
	default:
		r.whole(inventory.Users, file, 1, "")
	}
}

// Package tenantname checks the names of tenants, and finds them in the client IDs and usernames that a node stores.
package tenantname

import (
	"errors"
	"strings"
)

// Separator follows the tenant's name in a stored client ID or username.
const Separator = ":"

var errInvalid = errors.New("must have 3 to 32 lowercase letters, digits or hyphens, and begin with a letter")

// Check returns an error if name cannot be the name of a tenant. The error's text continues a sentence about the name.
func Check(name string) error {
	if len(name) < 3 || len(name) > 32 || name[0] < 'a' || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		return errInvalid
	}
	return nil
}

// Prefix returns what precedes the first separator of a stored name, or "" if there is no separator. The result need not be
// a tenant.
func Prefix(stored string) string {
	if tenant, _, ok := strings.Cut(stored, Separator); ok {
		return tenant
	}
	return ""
}

// Add returns the stored form of a name. Without a tenant, that is the name itself.
func Add(tenant, name string) string {
	if tenant == "" {
		return name
	}
	return tenant + Separator + name
}

// Trim is the reverse of Add. It returns a name that lacks the tenant's prefix unchanged.
func Trim(tenant, stored string) string {
	if tenant == "" || Prefix(stored) != tenant {
		return stored
	}
	return stored[len(tenant)+len(Separator):]
}

// Package authenticator tells the diagnosis with which authenticators it may try a login.
package authenticator

// IsBuiltIn reports whether a blocking authenticator decides without an external service, which might count a failed login.
func IsBuiltIn(name string) bool { return name == "auth_username" || name == "auth_clientid" }

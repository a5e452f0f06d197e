// Package tenants tests that tenants are separate, and their management through lacewing ctl, on one node and across two.
package tenants

//go:build !linux

package host

import "os/user"

func openAs(*user.User, string) error { return nil }

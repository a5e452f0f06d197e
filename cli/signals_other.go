//go:build !linux

package cli

func ignoreLogSignal() {}

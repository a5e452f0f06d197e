//go:build !linux && !darwin

package host

func machineMemory() uint64 { return 0 }

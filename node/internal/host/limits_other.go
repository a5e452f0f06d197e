//go:build !linux

package host

import "time"

// On systems other than Linux these values are unknown. The alarms that depend on them are never raised, and no
// file descriptors are reserved.

func raiseDescriptors() uint64      { return 0 }
func addressSpaceLimit() uint64     { return 0 }
func availableMemory() uint64       { return 0 }
func machineMemoryUsed() uint64     { return 0 }
func ProcessMemory() uint64         { return 0 }
func cpuTimes() (busy, all float64) { return 0, 0 }
func cgroupRoots(string) []string   { return nil }
func ProcessCPUTime() time.Duration { return 0 }

// CountDescriptors returns 0, because descriptors are counted only on Linux.
func CountDescriptors() int { return 0 }

//go:build !linux

package raftstore

func compareWithDisk(string) error { return nil }

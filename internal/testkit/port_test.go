package testkit

import (
	"net"
	"testing"
)

func TestReserve(t *testing.T) {
	port := Port(t)
	if reserve(t, port) == nil {
		t.Error("a port is given twice while its server is down")
	}
	l, err := net.Listen("tcp", loopback(port))
	if err != nil {
		t.Fatalf("its server cannot have it: %v", err)
	}
	l.Close()
}

func TestPortOfAnotherProgram(t *testing.T) {
	l, err := net.Listen("tcp", loopback(0))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if reserve(t, l.Addr().(*net.TCPAddr).Port) == nil {
		t.Error("a port is given that somebody listens on")
	}
}

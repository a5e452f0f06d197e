//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// The witness is the client that is already connected during a storm. It has a process of its own, because beside the
// devices it would measure how long their goroutines keep it from running.

// startWitness returns when the witness has connected. finish ends it, and returns the 99th percentile of its round trips.
func (f *fleet) startWitness(address string) (finish func() (time.Duration, error), err error) {
	self, selfErr := os.Executable()
	cmd := exec.CommandContext(f.ctx, self, slices.Concat(os.Args[1:], []string{"-witness", address, "-dir", f.work})...)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(selfErr, inErr, outErr, cmd.Start()); err != nil {
		return nil, err
	}
	if _, err := fmt.Fscanln(out, new(string)); err != nil {
		return nil, fmt.Errorf("the witness has not connected: %w", errors.Join(err, cmd.Wait()))
	}
	return func() (p99 time.Duration, err error) {
		in.Close()
		_, err = fmt.Fscanln(out, &p99)
		return p99, errors.Join(err, cmd.Wait())
	}, nil
}

// runWitness pings the broker until standard input ends. dir has the certificate.
func (b *bench) runWitness(dir string) error {
	if err := b.traits.loadCertificate(dir); err != nil {
		return err
	}
	c, _, err := b.traits.connect(b.storm.witness, b.storm.devices)
	if err != nil {
		return err
	}
	defer c.Close()
	fmt.Println("connected")
	ctx, cancel := context.WithCancel(b.ctx)
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the input too
	}()
	var roundTrips []time.Duration
	for len(roundTrips) == 0 || ctx.Err() == nil {
		sent := time.Now()
		if _, err := c.request([]byte{byte(packet.TypePingreq) << 4, 0}, packet.TypePingresp); err != nil {
			return err
		}
		roundTrips = append(roundTrips, time.Since(sent))
		periodic.Sleep(ctx, 10*time.Millisecond)
	}
	slices.Sort(roundTrips)
	fmt.Println(int64(roundTrips[len(roundTrips)*99/100]))
	return nil
}

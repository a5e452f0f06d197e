//go:build linux

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const (
	broadcastTopic = "devices/firmware"
	broadcastBytes = 500_000
)

// broadcast measures the adoption of offline sessions that all have the same large message queued.
func (b *bench) broadcast() error {
	tenth := *b
	tenth.sessions /= 10
	return tenth.withFleet(3, func(int) string { return broadcastTopic }, tenth.loseBroadcast)
}

func (b *bench) loseBroadcast(nodes []*node) error {
	lost, left := nodes[0], nodes[1:]
	c, err := dial(lost.MQTT, "commander")
	if err != nil {
		return err
	}
	p := packet.Publish{Topic: []byte(broadcastTopic), Payload: make([]byte, broadcastBytes), QoS: 1, PacketID: 1}
	_, err = c.request(p.Append(nil, packet.V311), packet.TypePuback)
	if err := errors.Join(err, c.Close(), b.awaitCopies(nodes)); err != nil {
		return err
	}

	begin := time.Now()
	kill(lost)
	if err := errors.Join(os.RemoveAll(lost.Dir), b.start(lost), b.awaitCopies(nodes)); err != nil {
		return err
	}
	took := time.Since(begin)
	memory, _, err := usage(nodes)
	if err != nil {
		return err
	}
	disk, err := directorySize(left[0].Dir)
	if err != nil {
		return err
	}
	if err := b.eachClient(fleetTimeout, func(i int) error { return resumeSession(left[i%len(left)].MQTT, i, broadcastTopic) }); err != nil {
		return fmt.Errorf("resume sessions: %w", err)
	}
	fmt.Printf("node with one message of %d bytes for %d offline sessions lost: adopted after %v, largest node %.0f MB of memory, %.0f MB of disk\n",
		broadcastBytes, b.sessions, took.Round(100*time.Millisecond), slices.Max(memory)/1e6, float64(disk)/1e6)
	return nil
}

// directorySize returns the size of all files under dir in bytes. The node may delete files meanwhile.
func directorySize(dir string) (size int64, err error) {
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	return size, err
}

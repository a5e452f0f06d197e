package ctl

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// watchEvery is the time between two questions for packets.
const watchEvery = 250 * time.Millisecond

func (s *session) clientsWatch() *cobra.Command {
	var limit int
	return limitFlag(leaf("watch <clientid>", "Print the packets of a client as they pass, on whichever node it is", func(cmd *cobra.Command, args []string) error {
		last := map[string]lacewing.Packet{} // that was printed, by node
		for shown := 0; ; {
			a, err := ask.Fetch[lacewing.Packets](s.Own.WatchClient(cmd.Context(), args[0]))
			if err != nil && cmd.Context().Err() == nil {
				return err
			}
			for _, p := range a.Value.Items {
				before := last[p.Node]
				if p.Number <= before.Number && p.At.Sub(before.At) < time.Second { // else the node has begun anew
					continue
				}
				if missed := p.Number - before.Number - 1; missed > 0 {
					fmt.Fprintf(cmd.ErrOrStderr(), "%d packets came too quickly and are missing\n", missed)
				}
				last[p.Node] = p
				shown++
				if err := s.printPacket(cmd.OutOrStdout(), p); err != nil || shown == limit {
					return err
				}
			}
			select {
			case <-cmd.Context().Done():
				return nil
			case <-time.After(watchEvery):
			}
		}
	}), &limit)
}

func (s *session) printPacket(w io.Writer, p lacewing.Packet) error {
	if s.json {
		return json.NewEncoder(w).Encode(p)
	}
	way := "in "
	if p.Sent {
		way = "out"
	}
	line := fmt.Sprint(p.At.Local().Format("15:04:05.000"), " ", p.Node, " ", way, " ", p.Type)
	if p.PacketId != nil {
		line += fmt.Sprintf(" id=%d", *p.PacketId)
	}
	if p.Topic != nil {
		line += fmt.Sprintf(" topic=%q", *p.Topic)
	}
	if p.Qos != nil && p.Size != nil {
		line += fmt.Sprintf(" qos=%d bytes=%d", *p.Qos, *p.Size)
	}
	if p.Code != nil {
		line += fmt.Sprintf(" code=%#x", *p.Code)
	}
	_, err := fmt.Fprintln(w, line)
	return err
}

package ctl

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// watchInterval is the time between two polls for new packets.
const watchInterval = 250 * time.Millisecond

func (s *session) clientsWatch() *cobra.Command {
	var limit int
	return limitFlag(leaf("watch <clientid>", "Print the packets of a client in real time", func(cmd *cobra.Command, args []string) error {
		last := map[string]lacewing.Packet{} // the last packet printed from each node
		for shown := 0; ; {
			a, err := apiclient.Fetch[lacewing.Packets](s.Lacewing.WatchClient(cmd.Context(), apiclient.Segment(args[0])))
			if err != nil && cmd.Context().Err() == nil {
				return err
			}
			for _, p := range a.Value.Items {
				before := last[p.Node]
				if p.Number <= before.Number && p.At.Sub(before.At) < time.Second { // already printed; a later packet with a low number means that the node restarted its count
					continue
				}
				if missed := p.Number - before.Number - 1; missed > 0 {
					fmt.Fprintf(cmd.ErrOrStderr(), "missed %d packets that arrived too quickly\n", missed)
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
			case <-time.After(watchInterval):
			}
		}
	}), &limit)
}

func (s *session) printPacket(w io.Writer, p lacewing.Packet) error {
	if s.json {
		return json.NewEncoder(w).Encode(p)
	}
	direction := "in "
	if p.Sent {
		direction = "out"
	}
	line := fmt.Sprint(p.At.Local().Format("15:04:05.000"), " ", p.Node, " ", direction, " ", p.Type)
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

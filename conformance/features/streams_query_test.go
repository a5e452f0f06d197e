package features

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestPages(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "stream.s.filters=s/#")
	p := nodetest.Connect(t, b.Address(), "p")
	for i := range 7 {
		p.Say("s/a", 1, fmt.Sprint(i))
		p.Say("s/b", 1, "other")
	}
	for order, want := range map[api.ListStreamMessagesParamsOrder]string{api.StreamOldestFirst: "123456", api.StreamNewestFirst: "654321"} {
		params, got := api.ListStreamMessagesParams{Filter: new("+/a"), Order: &order, Limit: new(4), Offset: new(int64(2))}, ""
		for more := true; more; more = params.Cursor != nil {
			page := messages(t, b, "s", params)
			for _, m := range page.Items {
				got += string(m.Payload)
			}
			params.Cursor = page.Next
		}
		if got != want {
			t.Errorf("order %s: got %s, want %s", order, got, want)
		}
	}
	all := messages(t, b, "s", api.ListStreamMessagesParams{MaxPayload: new(2)}).Items
	if m := all[1]; string(m.Payload) != "ot" || m.Size != 5 || m.From != "p" || m.Topic != "s/b" || m.Qos != 1 {
		t.Errorf("got %+v", m)
	}
	read(t, b, "2 3", "s/a", "--since", all[4].At.Format(time.RFC3339Nano), "--until", all[8].At.Format(time.RFC3339Nano))
	read(t, b, "6", "s/a", "--last", "1", "--since", fmt.Sprint(all[0].At.UnixMilli()))
	read(t, b, "", "s/a", "--until", fmt.Sprint(all[0].At.UnixMilli()))
	run(t, b, "too large for Unix", "streams", "read", "s/a", "--since", fmt.Sprint(all[0].At.UnixNano()))
	read(t, b, "5 6", "s/a", "--last", "2")
	read(t, b, "", "s/a", "--last", "0")
	read(t, b, "6", "s/a", "--offset", "12", "--last", "9")
	out, _ := follow(t, b, "s/a", "--last", "1")
	awaitPayloads(t, out, "6")
	p.Say("s/a", 1, "live\x1b")
	awaitPayloads(t, out, `6 "live\x1b"`)
	out, notes := follow(t, b, "s/a", "--offset", "4294967296") // of a stream that was deleted
	testkit.Eventually(t, "the follower reports its offset, and reads the new stream", func() bool {
		return strings.Contains(notes.String(), "created again; continuing at offset 0") && strings.Contains(out.String(), "live")
	})

	for _, bad := range []api.ListStreamMessagesParams{
		{Filter: new("a/#/b")}, {Filter: new("s/ ")}, {Filter: new("\xff")}, {Limit: new(1001)}, {Cursor: new("x")}, {Offset: new(int64(-1))},
		{Cursor: new("from-3"), Order: new(api.StreamNewestFirst)}, {Wait: new(1), Order: new(api.StreamNewestFirst)},
	} {
		if got := status(b.API.Lacewing.ListStreamMessages(t.Context(), "s", &bad)); got != http.StatusBadRequest {
			t.Errorf("%+v: got status %d", bad, got)
		}
	}
	run(t, b, "list_stream_messages stream s", "audit")
}

func TestSeries(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "stream.s.filters=#")
	series := func(p api.GetStreamSeriesParams) api.StreamSeries {
		t.Helper()
		a, err := apiclient.Fetch[api.StreamSeries](b.API.Lacewing.GetStreamSeries(t.Context(), "s", &p))
		testkit.Must(t, err)
		return a.Value
	}
	if got := series(api.GetStreamSeriesParams{}); len(got.Points) > 0 || got.Truncated {
		t.Errorf("an empty stream: got %+v", got)
	}
	const n = 1000
	p := nodetest.Connect(t, b.Address(), "p")
	publish(t, p, "t", n, `{"motor":{"temp":%d}}`)
	p.Say("t", 1, "text", `{"motor":{}}`)
	p.Say("large", 1, "1.7e308", "1.7e308", "-1.7e308", "1.7e308", "1e400")

	if got := series(api.GetStreamSeriesParams{Filter: new("large"), Points: new(1)}).Points; len(got) != 1 || got[0].Avg != 0.85e308 {
		t.Errorf("large values: got %+v", got)
	}
	p.Say("z", 1, "1", "3")
	p.Say("a", 1, "5")
	for limit, want := range map[int]string{1: "a 1 5 more", 2: "a 1 5 z 2 2 more", 3: "a 1 5 large 4 8.5e+307 z 2 2"} {
		got, text := series(api.GetStreamSeriesParams{Topics: &limit, Points: new(1)}), ""
		for _, s := range *got.Topics {
			text += fmt.Sprintf("%s %d %.2g ", s.Topic, s.Points[0].Count, s.Points[0].Avg)
		}
		if got.MoreTopics != nil && *got.MoreTopics {
			text += "more"
		}
		if strings.TrimSpace(text) != want || got.Points[0].Count != 7 {
			t.Errorf("%d topics: got %q and %+v, want %q and all 7 values", limit, text, got.Points, want)
		}
	}
	all := messages(t, b, "s", api.ListStreamMessagesParams{Limit: new(n)}).Items
	for _, period := range [][2]*time.Time{{}, {&all[250].At, &all[750].At}, {&time.Time{}, new(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC))}} {
		got := series(api.GetStreamSeriesParams{Filter: new("t"), Field: new("motor.temp"), Points: new(7), Since: period[0], Until: period[1]})
		var want []api.StreamPoint
		for i, m := range all {
			if period[0] != nil && (m.At.Before(*period[0]) || !m.At.Before(*period[1])) {
				continue
			}
			start := got.Since.UnixMilli()
			at, v := time.UnixMilli(start+(m.At.UnixMilli()-start)/got.IntervalMs*got.IntervalMs).UTC(), float64(i+1)
			if len(want) == 0 || want[len(want)-1].At != at {
				want = append(want, api.StreamPoint{At: at, Min: v})
			}
			last := &want[len(want)-1]
			last.Count, last.Max, last.Avg = last.Count+1, v, (last.Min+v)/2
		}
		if !reflect.DeepEqual(got.Points, want) || len(want) == 0 || len(want) > 7 || period[0] == nil && got.Skipped != 2 {
			t.Errorf("period %v: got %+v, want %+v", period, got, want)
		}
	}
	if got := status(b.API.Lacewing.GetStreamSeries(t.Context(), "s", &api.GetStreamSeriesParams{Field: new("a..b")})); got != http.StatusBadRequest {
		t.Errorf("an invalid field: got status %d", got)
	}
}

func TestExport(t *testing.T) {
	t.Parallel()
	b, dir := nodetest.Start(t, "stream.s.filters=#"), t.TempDir()
	large := strings.Repeat("x", 100_000)
	nodetest.Connect(t, b.Address(), "@p").Say("=t", 1, "=1+1", "-2.5", "-2-1", "a,\"b\"\nc", "\xff\x00", "", large)
	export := func(want, filter, name string) string {
		t.Helper()
		run(t, b, want, "streams", "export", filter, filepath.Join(dir, name))
		text, err := os.ReadFile(filepath.Join(dir, name))
		testkit.Must(t, err)
		return string(text)
	}
	rows, err := csv.NewReader(strings.NewReader(export("exported 7 messages", "#", "all.CSV"))).ReadAll()
	testkit.Must(t, err)
	for i, want := range []string{"'=1+1 text", "-2.5 text", "'-2-1 text", "a,\"b\"\nc text", "/wA= base64", " text", large + " text"} {
		if got := strings.Join(rows[i+1][2:], " "); got != "'=t '@p "+want {
			t.Errorf("row %d: got %.100q, want %.100q", i+1, got, want)
		}
	}
	nodetest.Connect(t, b.Address(), "p").Say("sim", 1, "89490200001234567890", "-0.30000000000000004")
	if got := export("exported 2 messages", "sim", "sim.csv"); !strings.Contains(got, `,"89490200001234567890",`) || !strings.Contains(got, ",-0.30000000000000004,") {
		t.Errorf("got %q, want a quoted identifier and a plain number", got)
	}
	if got := export("exported 0 messages", "none", "none.jsonl"); got != "" {
		t.Errorf("got %q", got)
	}

	properties := packet.Properties(nil).AddContentType("text/plain").AddUser("k", "1").AddUser("k", "2")
	_, err = b.Engine().Publish(&engine.Message{Topic: "v5", QoS: 1, Payload: []byte(large), Properties: properties})
	testkit.Must(t, err)
	var m api.StreamMessage
	testkit.Must(t, json.Unmarshal([]byte(export("exported 1 message ", "v5", "v5.jsonl")), &m))
	want := &api.StreamMessageProperties{ContentType: "text/plain", UserProperties: []api.UserProperty{{Key: "k", Value: "1"}, {Key: "k", Value: "2"}}}
	if string(m.Payload) != large || !reflect.DeepEqual(m.Properties, want) {
		t.Errorf("got %d bytes and %+v", len(m.Payload), m.Properties)
	}
}

// The exports in this test wait for their client, because the stream is larger than a read and the socket's buffers.
func TestStalledExports(t *testing.T) {
	t.Parallel()
	b := nodetest.New(t, map[string]string{"cluster.listen": "off", "stream.s.filters": "#"}) // validation would buffer the responses
	testkit.Must(t, b.Start())
	publish(t, nodetest.Connect(t, b.Address(), "p"), "t", 40, "%100000d")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var first io.Reader
	for range 16 {
		body, err := apiclient.Stream(b.API.Lacewing.ExportStream(ctx, "s", nil))
		testkit.Must(t, err)
		defer body.Close()
		if first == nil {
			first = body
			_, err = first.Read(make([]byte, 1))
			testkit.Must(t, err)
		}
	}
	run(t, b, "16 queries of streams are running", "streams", "read", "t")
	if running, refused := b.Services().Streams.QueryStats(); running != 16 || refused != 1 {
		t.Errorf("%d queries are running, and %d were refused", running, refused)
	}
	run(t, b, "removed 40 messages", "streams", "purge", "s")
	if n, err := io.Copy(io.Discard, first); err == nil {
		t.Errorf("an export of %d bytes that lacks the purged messages looks complete", n)
	}
	cancel()
	testkit.Eventually(t, "the abandoned exports end", func() bool {
		running, _ := b.Services().Streams.QueryStats()
		return running == 0
	})
}

// Two readers scan the pages in both directions while purges remove them.
func TestPurgeUnderRunningReads(t *testing.T) {
	t.Parallel()
	const n, format = 3000, "%2000d"
	b := nodetest.Start(t, "stream.s.filters=#", "store.queue_memory=1MB")
	publish(t, nodetest.Connect(t, b.Address(), "p"), "t", n, format)
	testkit.Eventually(t, "the stream has pages", func() bool { return b.Engine().Backlog().Stats().Files > 0 })
	streams := b.Engine().Streams()
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)
	for _, backward := range []bool{false, true} {
		readers.Go(func() {
			for t.Context().Err() == nil {
				batch, err := streams.Read(context.Background(), "s", engine.StreamQuery{Backward: backward, MaxBytes: 4 << 20})
				if err != nil {
					t.Error(err)
					return
				}
				if backward {
					slices.Reverse(batch.Messages)
				}
				previous := uint64(0)
				for i, m := range batch.Messages {
					hasHiddenGap := m.Offset > max(previous, batch.Removed)+1 && (i > 0 || !backward)
					if hasHiddenGap || m.Offset <= previous || string(m.Payload) != fmt.Sprintf(format, m.Offset) {
						t.Errorf("offset %d with payload %s follows %d; removed up to %d", m.Offset, strings.TrimSpace(string(m.Payload)), previous, batch.Removed)
						return
					}
					previous = m.Offset
				}
			}
		})
	}
	for before := uint64(1); before <= n+1; before += 50 {
		_, err := streams.Purge(t.Context(), "s", before)
		testkit.Must(t, err)
	}
}

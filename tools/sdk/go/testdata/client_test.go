package try

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "github.com/lacewing-mqtt/lacewing-go"
	"github.com/lacewing-mqtt/lacewing-go/apiv3"
	"github.com/lacewing-mqtt/lacewing-go/lacewing"
)

var key = os.Getenv("LACEWING_APP")

func errorOf[T any](_ T, err error) error { return err }

// wantError checks an error. An empty code stands for success.
func wantError(t *testing.T, err error, code lacewing.ErrorCode, status int) {
	t.Helper()
	var e *sdk.Error
	if err == nil && code == "" {
		return
	}
	if !errors.As(err, &e) || e.Code != code || e.Status != status || e.Message == "" {
		t.Errorf("got %v, want the code %q and status %d", err, code, status)
	}
}

func TestClientErrors(t *testing.T) {
	ctx, client := t.Context(), must(sdk.New(api+"/api/lacewing/v1/", key+"\n"))
	wantError(t, errorOf(sdk.New("localhost:8080", key)), sdk.CodeInvalidArgument, 0)
	wantError(t, errorOf(must(sdk.New(api, "")).Publish(ctx, "a", nil, nil)), lacewing.CodeUnauthorized, 401)
	wantError(t, errorOf(client.Publish(ctx, "a/#", nil, nil)), lacewing.CodeInvalidRequest, 400)
	wantError(t, errorOf(client.GetClient(ctx, "sdk/ü ?#%")), lacewing.CodeNotFound, 404)
	wantError(t, errorOf(client.GetTenant(ctx, "")), sdk.CodeInvalidArgument, 0)
	wantError(t, client.CancelBackfill(ctx, "."), sdk.CodeInvalidArgument, 0)
	wantError(t, errorOf(client.V3.GetNodeWithResponse(ctx, "")), sdk.CodeInvalidArgument, 0)
	wantError(t, errorOf(client.V3.MqttPublishWithResponse(ctx, apiv3.PublishBody{Topic: sdk.Ptr("a/#")})), "115", 200)
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	wantError(t, errorOf(client.ListNodes(canceled)), sdk.CodeCanceled, 0)
}

func TestPrintedClientHasNoCredentials(t *testing.T) {
	if text := fmt.Sprintf("%+v %#[1]v", must(sdk.New(api, "secret-token"))); strings.Contains(text, "secret-token") {
		t.Errorf("got %s", text)
	}
}

func TestClientStream(t *testing.T) {
	const name = "client-go"
	ctx, client := t.Context(), must(sdk.New(api, key))
	stream := must(client.PutStream(ctx, name, lacewing.StreamSpec{Filters: []string{name}}, sdk.IfNoneMatch("*")))
	payloads := [][]byte{{0, 0xff}, {}, bytes.Repeat([]byte("ü"), 40_000)}
	for _, payload := range payloads {
		must(client.Publish(ctx, name, payload, &sdk.PublishOptions{QoS: 1}))
	}
	must(client.ListStreamMessages(ctx, name, &lacewing.ListStreamMessagesParams{Offset: sdk.Ptr[int64](3), Wait: sdk.Ptr(5)}))
	var got [][]byte
	for message, err := range client.IterStreamMessages(ctx, name, &lacewing.ListStreamMessagesParams{Limit: sdk.Ptr(2)}) {
		got = append(got, must(message, err).Payload)
	}
	if !slices.EqualFunc(got, payloads, bytes.Equal) {
		t.Errorf("got %.20q, want %.20q", got, payloads)
	}
	export := must(client.ExportStream(ctx, name, nil))
	defer export.Close()
	if text := string(must(io.ReadAll(export))); strings.Count(text, "\n") != 3 {
		t.Errorf("got %s, want three lines", text)
	}
	wantError(t, client.DeleteStream(ctx, name, nil, sdk.IfMatch(`"old"`)), lacewing.CodePreconditionFailed, 412)
	wantError(t, client.DeleteStream(ctx, name, nil, sdk.IfMatch(stream.Etag)), "", 0)
}

func TestClientRepeatsAnUnsentChange(t *testing.T) {
	dials := 0
	transport := &http.Transport{DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
		if dials++; dials == 1 {
			return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
		}
		return net.Dial(network, address)
	}}
	client := must(sdk.New(api, key, sdk.WithHTTPClient(&http.Client{Transport: transport})))
	wantError(t, errorOf(client.Publish(t.Context(), "a", nil, nil)), "", 0)
}

func TestClientFaults(t *testing.T) {
	var faults []struct {
		URL, Call, Script string
		Message, Trace    string
		Code              lacewing.ErrorCode
		Status            int
	}
	if err := json.Unmarshal([]byte(os.Getenv("SDK_FAULTS")), &faults); err != nil {
		t.Fatal(err)
	}
	for _, fault := range faults {
		t.Run(fault.Call+" "+fault.Script, func(t *testing.T) {
			timeout := time.Minute
			if fault.Code == sdk.CodeTimeout || fault.Call == "request" {
				timeout = 100 * time.Millisecond
			}
			client := must(sdk.New(fault.URL, key, sdk.WithTimeout(timeout)))
			var err error
			var trace []string
			switch fault.Call {
			case "read":
				_, err = client.ListNodes(t.Context())
			case "write":
				_, err = client.Publish(t.Context(), "a", nil, nil)
			case "iterate":
				for _, failure := range client.IterStreamMessages(t.Context(), "s", nil) {
					err = failure
				}
			case "request":
				_, err = client.Request(t.Context(), "a", nil, lacewing.NewRequest{ReplyTopic: "b"})
			case "follow":
				onGap := func(gap sdk.StreamGap) { trace = append(trace, string(gap.Reason)) }
				for message, failure := range client.FollowStream(t.Context(), "s", &sdk.FollowOptions{Offset: sdk.Ptr[int64](1), OnGap: onGap}) {
					if err = failure; err == nil {
						trace = append(trace, fmt.Sprint(message.Offset))
					}
				}
			case "download":
				_, err = io.ReadAll(must(client.CreateBackup(t.Context(), nil)))
			}
			wantError(t, err, fault.Code, fault.Status)
			if got := strings.Join(trace, " "); got != fault.Trace {
				t.Errorf("got the offsets and gaps %q, want %q", got, fault.Trace)
			}
			if !strings.HasPrefix(fmt.Sprint(err), fault.Message) {
				t.Errorf("got %v, want the message %q", err, fault.Message)
			}
		})
	}
}

func TestClientParallelPublishes(t *testing.T) {
	const name, count = "parallel-go", 1000
	ctx, client := t.Context(), must(sdk.New(api, key))
	must(client.PutStream(ctx, name, lacewing.StreamSpec{Filters: []string{name}}))
	defer client.DeleteStream(ctx, name, nil)
	properties := &lacewing.StreamMessageProperties{CorrelationData: []byte{0, 0xff}, UserProperties: []lacewing.UserProperty{{Key: "k", Value: "2"}, {Key: "k", Value: "1"}}}
	results := make(chan error)
	for i := range count {
		go func() {
			results <- errorOf(client.Publish(ctx, name, fmt.Append(nil, i), &sdk.PublishOptions{QoS: 1, RawProperties: properties}))
		}()
	}
	for range count {
		wantError(t, <-results, "", 0)
	}
	must(client.ListStreamMessages(ctx, name, &lacewing.ListStreamMessagesParams{Offset: sdk.Ptr[int64](count), Wait: sdk.Ptr(5)}))
	seen := map[string]bool{}
	for message, err := range client.IterStreamMessages(ctx, name, nil) {
		if err != nil || seen[string(message.Payload)] || !reflect.DeepEqual(message.Properties, properties) {
			t.Fatalf("got %+v, %v, want a new message with the published properties", message, err)
		}
		seen[string(message.Payload)] = true
	}
	if len(seen) != count {
		t.Errorf("got %d messages, want %d", len(seen), count)
	}
}

// A follower of a stream plays the device.
func TestClientRequestAndFollow(t *testing.T) {
	const name = "follow-go"
	ctx, client := t.Context(), must(sdk.New(api, key))
	options := lacewing.NewRequest{ReplyTopic: "reply", Timeout: 1}
	wantError(t, errorOf(client.Request(ctx, name, nil, options)), lacewing.CodeNoSubscribers, 409)
	must(client.PutStream(ctx, name, lacewing.StreamSpec{Filters: []string{name}}))
	defer client.DeleteStream(ctx, name, nil)
	must(client.Publish(ctx, name, []byte("old"), &sdk.PublishOptions{QoS: 1}))
	following, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for message, err := range client.FollowStream(following, name, nil) {
			p := must(message, err).Properties
			must(client.Publish(ctx, p.ResponseTopic, message.Payload, &sdk.PublishOptions{RawProperties: &lacewing.StreamMessageProperties{CorrelationData: p.CorrelationData}}))
		}
	}()
	reply, err := client.Request(ctx, name, []byte{0, 0xff}, options)
	for sdk.CodeOf(err) == lacewing.CodeNoReply { // until the follower has found the end
		reply, err = client.Request(ctx, name, []byte{0, 0xff}, options)
	}
	if got := must(reply, err).Payload; !bytes.Equal(got, []byte{0, 0xff}) {
		t.Errorf("got the reply %q", got)
	}
	stop()
	<-done
}

func TestClientResumesAFollower(t *testing.T) {
	const name = "resume-go"
	ctx, client := t.Context(), must(sdk.New(api, key))
	fill := func(payloads ...string) {
		must(client.PutStream(ctx, name, lacewing.StreamSpec{Filters: []string{name}}))
		for _, payload := range payloads {
			must(client.Publish(ctx, name, []byte(payload), &sdk.PublishOptions{QoS: 1}))
		}
	}
	// first checks the gaps and the first message of a follower.
	first := func(options sdk.FollowOptions, want string) lacewing.StreamMessage {
		t.Helper()
		got := ""
		options.OnGap = func(gap sdk.StreamGap) { got += string(gap.Reason) + " " }
		waiting, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		for message, err := range client.FollowStream(waiting, name, &options) {
			if got += string(must(message, err).Payload); got == want {
				return message
			}
			break
		}
		t.Fatalf("got %q, want %q", got, want)
		return lacewing.StreamMessage{}
	}
	fill("a", "b")
	defer client.DeleteStream(ctx, name, nil)
	position := first(sdk.FollowOptions{Offset: sdk.Ptr[int64](0)}, "a").Position
	first(sdk.FollowOptions{Position: position, Offset: sdk.Ptr[int64](0)}, "b")
	wantError(t, client.DeleteStream(ctx, name, nil), "", 0)
	fill("c", "d", "e")
	first(sdk.FollowOptions{Position: position}, "replaced c")
	first(sdk.FollowOptions{Offset: sdk.Ptr[int64](1 << 32)}, "replaced c")
	first(sdk.FollowOptions{Offset: sdk.Ptr[int64](2)}, "d")
	for _, err := range client.FollowStream(ctx, name, &sdk.FollowOptions{Position: "2"}) {
		wantError(t, err, sdk.CodeInvalidArgument, 0)
	}
}

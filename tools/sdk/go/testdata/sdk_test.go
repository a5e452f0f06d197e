package try

import (
	"context"
	"net/http"
	"os"
	"strings"
	"testing"

	sdk "github.com/lacewing-mqtt/lacewing-go"
	"github.com/lacewing-mqtt/lacewing-go/apiv2"
	"github.com/lacewing-mqtt/lacewing-go/apiv3"
	"github.com/lacewing-mqtt/lacewing-go/lacewing"
)

var api = os.Getenv("LACEWING_API")

// as signs with the credentials that a variable holds.
func as(variable string) func(context.Context, *http.Request) error {
	name, secret, _ := strings.Cut(os.Getenv(variable), ":")
	return sdk.BasicAuth(name, secret)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestV2(t *testing.T) {
	client := must(apiv2.NewClientWithResponses(api + "/api/v2"))
	nodes := must(client.ListNodesWithResponse(t.Context(), as("LACEWING_USER")))
	if nodes.JSON200 == nil || len(nodes.JSON200.Result) == 0 {
		t.Errorf("got %s, want nodes", nodes.Body)
	}
	if got := must(client.ListNodesWithResponse(t.Context(), as("LACEWING_APP"))).StatusCode(); got != http.StatusUnauthorized {
		t.Errorf("as an application: got %d, want 401", got)
	}
}

func TestV3(t *testing.T) {
	client := must(apiv3.NewClientWithResponses(api+"/api/v3", apiv3.WithRequestEditorFn(as("LACEWING_APP"))))
	payload, limit := "hello", 7
	for topic, good := range map[string]bool{"sdk/go": true, "sdk/#": false} {
		got := must(client.MqttPublishWithResponse(t.Context(), apiv3.PublishBody{Topic: &topic, Payload: &payload}))
		if got.JSON200 == nil || (got.JSON200.Code == apiv3.ResultSuccess) != good {
			t.Errorf("%s: got %s, want success %t", topic, got.Body, good)
		}
	}
	page := must(client.ListConnectionsWithResponse(t.Context(), &apiv3.ListConnectionsParams{Limit: &limit}))
	if page.JSON200 == nil || page.JSON200.Meta.Limit != limit {
		t.Errorf("got %s, want a page of %d", page.Body, limit)
	}
}

func TestLacewing(t *testing.T) {
	client := must(lacewing.NewClientWithResponses(api+"/api/lacewing/v1", lacewing.WithRequestEditorFn(as("LACEWING_APP"))))
	if nodes := must(client.ListNodesWithResponse(t.Context())); nodes.JSON200 == nil || len(nodes.JSON200.Items) == 0 {
		t.Errorf("got %s, want nodes", nodes.Body)
	}
	if got := must(client.GetClientWithResponse(t.Context(), "sdk/nobody")); got.JSON404 == nil {
		t.Errorf("got %s, want 404", got.Status())
	}
}

func TestStreams(t *testing.T) {
	client := must(lacewing.NewClientWithResponses(api+"/api/lacewing/v1", lacewing.WithRequestEditorFn(as("LACEWING_APP"))))
	stream := must(client.PutStreamWithResponse(t.Context(), "sdk-go", lacewing.StreamSpec{Filters: []string{"recorded/go/#"}}))
	if stream.JSON200 == nil || stream.JSON200.State != lacewing.StreamRecording {
		t.Errorf("got %s, want a stream that records", stream.Body)
	}
	if got := must(client.DeleteStreamWithResponse(t.Context(), "sdk-go", nil)); got.StatusCode() != 204 {
		t.Errorf("got %s, want 204", got.Body)
	}
}

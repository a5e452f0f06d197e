package manifest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestFiltersMoveBetweenStreams(t *testing.T) {
	f := newFixture(t, map[string]string{"stream.own.filters": "own/#"})
	f.apply("streams: {doors: {filters: [doors/#], max_age: 3d}, plant: {filters: [sensors/#, alarms/#]}}", Options{})
	testkit.Must(t, apiclient.Do(f.client.Lacewing.PublishMessage(t.Context(), api.NewMessage{Topic: "doors/1", Qos: 1})))
	f.refuse("streams: {new: {filters: [alarms/1]}}", `"alarms/#" of stream plant, which the cluster has and the file does not list`)
	f.refuse("streams: {new: {filters: [own/1]}}", "of stream own")
	f.refuse("streams: {a: {filters: [x/1]}, b: {filters: [x/+]}}", "overlap")

	out := f.apply("streams: {doors: {filters: [doors/#, alarms/#]}, plant: {filters: [sensors/#]}}", Options{})
	wantText(t, out, "update stream plant [- filters: alarms/#]\nupdate stream doors [+ filters: alarms/#]\n")
	f.apply("streams: {doors: {filters: [sensors/#]}, plant: {filters: [doors/#, alarms/#]}}", Options{})
	a, err := apiclient.Fetch[api.Stream](f.client.Lacewing.GetStream(t.Context(), "doors"))
	if err != nil || a.Value.Messages != 1 || a.Value.MaxAge != "3d" {
		t.Errorf("got %+v and %v, want the stream to keep its message and its limit", a.Value, err)
	}

	random := rand.New(rand.NewPCG(1, 2))
	for range 20 { // Apply fails unless the cluster matches the file afterwards
		filters := []string{"a/#", "b/#", "c/#"}
		if random.IntN(2) == 0 {
			filters = []string{"a/1", "a/2", "b/+", "c/1", "c/2/#"}
		}
		var of [3][]string
		for _, filter := range filters {
			i := random.IntN(len(of))
			of[i] = append(of[i], filter)
		}
		var streams []string
		for _, i := range random.Perm(len(of)) {
			if len(of[i]) > 0 {
				streams = append(streams, fmt.Sprintf("s%d: {filters: [%s]}", i, strings.Join(of[i], ", ")))
			}
		}
		f.apply("streams: {"+strings.Join(streams, ", ")+"}", Options{Prune: true})
	}
}

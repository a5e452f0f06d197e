package node_test

import (
	"net/http"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAuditHasRefusalsOfAKeyWithTopics(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	lacewingAPI(t, n, 400, "POST", "api_keys", object{"id": ".."})
	key := expect(t, n, 200, "POST", "/api/lacewing/v1/api_keys", object{"id": "app", "role": "publisher", "topics": []string{"own/#"}}).(object)
	for name, want := range map[string]int{"own/1": http.StatusOK, "other/1": http.StatusForbidden} {
		request, err := testkit.NewRequest("POST", "http://"+n.Addr("http management")+"/api/lacewing/v1/publish", object{"topic": name, "payload": "x"})
		testkit.Must(t, err)
		request.SetBasicAuth("app", key["secret"].(string))
		request.Close = true
		if response, err := testkit.Do(http.DefaultClient, request); err != nil || response.Status != want {
			t.Fatalf("%s: got %v and %v, want %d", name, response, err, want)
		}
	}
	awaitText(t, n, "audit?actor=app", "other/1")
}

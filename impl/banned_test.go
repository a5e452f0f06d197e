package impl

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// The documented sample of a ban ended in 2018. It is answered as documented, and told from one that bans somebody.
func TestEndedBan(t *testing.T) {
	for dialect, status := range map[string]int{"items": 201, "code": 200} {
		b := newBench(t, "management.v3_dialect="+dialect)
		for _, c := range []struct {
			until int64
			ended string
		}{{1536146187, "true"}, {time.Now().Add(time.Hour).Unix(), ""}} {
			body := fmt.Sprintf(`{"as":"client_id","until":%d,"who":"c"}`, c.until)
			w := b.ask(Dashboard, near, "POST", "/api/v3/banned/", body, "admin", "public")
			if w.Code != status || !strings.Contains(w.Body.String(), body) || w.Header().Get("X-Ban-Ended") != c.ended {
				t.Errorf("%s, until %d: got %d %s %v", dialect, c.until, w.Code, w.Body, w.Header())
			}
		}
	}
}

// What the pages offer to try bans somebody for an hour.
func TestPagesOfferABanThatHolds(t *testing.T) {
	testkit.Program(t, "node")
	dialect := openapi.V3Items
	_, script := fetch(t, newDocs(t, &dialect).URL+"/api-docs/documents.js")
	sample := map[string]string{}
	for _, doc := range []openapi.Document{openapi.V3Items, openapi.V3Code} {
		sample["http://host/api-docs/"+string(doc)+".yaml"] = string(doc.YAML())
	}
	sample["http://host/api/v3/banned"] = "until: 1536146187" // an answer, which is shown as it is
	given, err := json.Marshal(sample)
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command("node", "-")
	c.Stdin = strings.NewReader(`const window = {}; let options;
const SwaggerUIBundle = Object.assign((o) => { options = o }, {presets: {}}), SwaggerUIStandalonePreset = 0;
` + script + `
const out = {};
for (const [url, text] of Object.entries(` + string(given) + `)) {
  out[url] = options.responseInterceptor({url, text}).text.match(/until: \d+/g).map((s) => Number(s.slice(7)));
}
console.log(JSON.stringify(out));`)
	out, err := c.CombinedOutput()
	got := map[string][]int64{}
	if err != nil || json.Unmarshal(out, &got) != nil || len(got) != len(sample) {
		t.Fatalf("%v: %s", err, out)
	}
	for url, untils := range got {
		for _, until := range untils {
			ahead := time.Until(time.Unix(until, 0))
			if api := strings.Contains(url, "/api/"); api != (ahead < 0) || ahead > time.Hour {
				t.Errorf("%s: a ban ends in %v", url, ahead)
			}
		}
	}
}

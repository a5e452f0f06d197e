package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

func FuzzPageRecord(f *testing.F) {
	e, err := New(Options{})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(e.describePage(nil, &page{Count: 1}, pagefile.LoanRef{Lender: "a", Origin: "b", LenderLoan: 1, OriginLoan: 2}))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := pagefile.Fields{Rest: data}
		if p, _ := e.NewBatch().readPageRecord(&c, 1); !c.Bad && p.Count <= 0 {
			t.Errorf("accepted a page of %d messages", p.Count)
		}
	})
}

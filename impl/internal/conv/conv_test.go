package conv

import (
	"strconv"
	"testing"
)

func TestOptionalFields(t *testing.T) {
	if got := Or(new(0), 5); got != 0 {
		t.Errorf("a field that is set to 0: got %d", got)
	}
	if got := Or(NonZero(0), 5); got != 5 {
		t.Errorf("an absent field: got %d, want the default 5", got)
	}
}

func TestEmptyListIsNotNull(t *testing.T) {
	if Map(nil, strconv.Itoa) == nil {
		t.Error("got nil, which is encoded as null")
	}
}

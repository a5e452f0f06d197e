package engine

import "testing"

func TestResume(t *testing.T) {
	const end = 1000
	for _, c := range []struct {
		name, stream, reader string
		offset, want         uint64
		applies              bool
	}{
		{"same stream", "O", "O", 5, 5, true},
		{"at the end", "O", "O", end, end, true},
		{"bare offset", "O.A-100", "", end, end, true},
		{"created again", "P", "O", 5, 0, false},
		{"created again and restored", "P.A-100", "O", 500, 0, false},
		{"created again, bare offset", "P", "", end + 1, 0, false},
		{"restored, reader behind the backup", "O.A-100", "O", 5, 5, false},
		{"restored, original has gone further", "O.A-100", "O", 500, 100, false},
		{"restored, original has gone beyond the end", "O.A-100", "O", 5000, 100, false},
		{"restored, bare offset", "O.A-100.B-200", "", 5000, 200, false},
		{"restored, no new message yet", "O.A-2000", "O", 5000, end, false},
		{"restored twice", "O.A-100.B-200", "O", 500, 100, false},
		{"restored again", "O.A-100.B-200", "O.A-100", 500, 200, false},
		{"one backup restored twice", "O.B-200", "O.A-100", 500, 200, false},
		{"branch without a start", "O.A", "O", 500, 500, false},
		{"branch without a start, beyond the end", "O.A", "O", 5000, 0, false},
		{"older copy of the data directory", "O", "O", 5000, end, false},
	} {
		b := StreamBatch{ID: c.stream, end: end}
		if at, applies := b.Resume(c.reader, c.offset); at != c.want || applies != c.applies {
			t.Errorf("%s: got %d, %t, want %d, %t", c.name, at, applies, c.want, c.applies)
		}
	}
}

func TestIDOfARestoredStreamIsLimited(t *testing.T) {
	x := StoredSession{Username: (&streamNote{ID: "O"}).encode()}
	for range maxStreamBranches + 1 {
		branchStream(&x, 0)
	}
	id := newStream(x.Username).ID
	branches := branchesOf(id)
	if start, _ := startOfBranch(branches[len(branches)-1]); originOf(id) != "O" || len(branches) != maxStreamBranches || start != x.Seq+1 {
		t.Errorf("got %s, want %d branches of which the last starts at %d", id, maxStreamBranches, x.Seq+1)
	}
}

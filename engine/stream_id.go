package engine

import (
	"crypto/rand"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file has the ID of a stream, which tells a reader whether its offset still applies.
//
// An ID is a random origin, followed by one branch for each restore: ORIGIN.RANDOM-START.RANDOM-START. START is the first offset after
// that restore. Two streams with the same origin have the same messages up to the first branch that they do not share.

// maxStreamBranches limits the length of an ID. The oldest branches give way.
const maxStreamBranches = 8

func newStreamID() string { return rand.Text()[:12] }

// originOf returns the part of a stream's ID that a restore keeps.
func originOf(id string) string {
	origin, _, _ := strings.Cut(id, ".")
	return origin
}

func branchesOf(id string) []string { return strings.Split(id, ".")[1:] }

// startOfBranch returns the first offset of a branch. Stored streams can have branches that do not state it.
func startOfBranch(branch string) (offset uint64, isKnown bool) {
	_, number, _ := strings.Cut(branch, "-")
	offset, err := strconv.ParseUint(number, 10, 64)
	return offset, err == nil
}

// branchStream separates a stream that a backup restores from the original, which may have continued. It gets a new ID with the
// same origin, so that programs notice, and the readers from the backup keep their positions. Its next offsets also grow with its
// age, so that they rarely repeat those of the original or of an earlier restore. now is the wall time.
func branchStream(x *StoredSession, now int64) {
	age := min(max(time.Duration(now-x.CreatedAt), 0), 10*365*24*time.Hour)
	x.Seq += moveSeqGap + uint64(age.Microseconds())
	note := &newStream(x.Username).streamNote
	branches := append(branchesOf(note.ID), newStreamID()+"-"+strconv.FormatUint(x.Seq+1, 10))
	note.ID = originOf(note.ID) + "." + strings.Join(branches[max(len(branches)-maxStreamBranches, 0):], ".")
	note.addGap(x.Seq + 1) // the messages since the backup
	x.CreatedAt, x.Username = now, note.encode()
}

// Resume checks the position of a reader that continues at offset in the stream with the given ID, which is "" if the reader does not
// know it. b is the result of a forward read. If the position does not apply to b's stream, the reader may have missed messages, and at is
// the offset from which they are new to it.
func (b *StreamBatch) Resume(id string, offset uint64) (at uint64, applies bool) {
	isBeyondEnd := offset > b.end
	if !isBeyondEnd && (id == "" || id == b.ID) {
		return offset, true
	}
	// unseen are the restores that have happened since the reader's last message.
	unseen := branchesOf(b.ID)
	switch {
	case id == "" && len(unseen) > 0: // the latest one explains the offset
		unseen = unseen[len(unseen)-1:]
	case originOf(id) != originOf(b.ID): // the stream was created again
		return 0, false
	default:
		seen := branchesOf(id)
		unseen = slices.DeleteFunc(unseen, func(branch string) bool { return slices.Contains(seen, branch) })
	}
	// The original may have gone past the start of a branch, because each of its moves has skipped many offsets.
	if len(unseen) > 0 {
		if start, isKnown := startOfBranch(unseen[0]); isKnown {
			offset = min(offset, start)
		} else if isBeyondEnd { // repeating messages is safer than skipping them
			offset = 0
		}
	}
	return min(offset, b.end), false
}

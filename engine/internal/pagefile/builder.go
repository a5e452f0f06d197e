package pagefile

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
)

// Builder builds the content of a page file. It stores each distinct body once, and later entries refer to it.
type Builder struct {
	Data []byte

	lastAt  int64  // of the last entry of the current page
	lastSeq uint64 // likewise
	bodies  []storedBody
	byHash  map[uint64]BodyID
	pages   []pageUsage
}

// A BodyID identifies a body in a Builder. 0 means none.
type BodyID uint32

type storedBody struct {
	Extent
	page   int32 // the index of the page that contains it
	shared bool  // another page refers to it
}

// pageUsage is what the weight of a page is computed from.
type pageUsage struct {
	offset   uint32
	provided uint32 // bytes of the shared bodies that it contains
	used     int64  // bytes of the shared bodies that it contains or refers to
}

var bodySeed = maphash.MakeSeed()

// Reset empties f, and keeps its buffers.
func (f *Builder) Reset() {
	clear(f.byHash)
	*f = Builder{Data: f.Data[:0], bodies: f.bodies[:0], byHash: f.byHash, pages: f.pages[:0]}
}

// BeginPage returns the offset of the page that the following entries belong to.
func (f *Builder) BeginPage() uint32 {
	f.lastAt = 0
	f.lastSeq = 0
	f.pages = append(f.pages, pageUsage{offset: uint32(len(f.Data))})
	return uint32(len(f.Data))
}

// Add appends an entry to the current page, and returns the ID of its body. If known is not 0, it is an earlier result
// for the same body, which x then need not have.
func (f *Builder) Add(x *Entry, known BodyID) BodyID {
	var hash uint64
	if known == 0 {
		hash = maphash.Bytes(bodySeed, x.Body)
		known = f.find(hash, x.Body)
	}
	flags := x.Flags&(QoSBits|EntryRetain|EntrySent) | flagIf(len(x.IDs) > 0, entryIDs) | flagIf(len(x.Share) > 0, entryShare) |
		flagIf(known != 0, EntryRef)
	b := binary.AppendVarint(append(f.Data, flags), x.At-f.lastAt)
	f.lastAt = x.At
	if flags&QoSBits != 0 {
		b = binary.AppendUvarint(b, x.Seq-f.lastSeq)
		f.lastSeq = x.Seq
	}
	if len(x.IDs) > 0 {
		b = AppendField(b, x.IDs)
	}
	if len(x.Share) > 0 {
		b = AppendField(b, x.Share)
	}
	if known != 0 {
		body := &f.bodies[known-1]
		f.Data = binary.AppendUvarint(binary.AppendUvarint(b, uint64(body.Offset)), uint64(body.Length))
		f.noteReference(body)
		return known
	}
	f.Data = AppendField(b, x.Body)
	at := Extent{uint32(len(f.Data) - len(x.Body)), uint32(len(x.Body))}
	f.bodies = append(f.bodies, storedBody{Extent: at, page: int32(len(f.pages) - 1)})
	if f.byHash == nil {
		f.byHash = map[uint64]BodyID{}
	}
	f.byHash[hash] = BodyID(len(f.bodies))
	return BodyID(len(f.bodies))
}

// find returns the ID of body, which has the given hash, or 0 if the file does not have it.
func (f *Builder) find(hash uint64, body []byte) BodyID {
	id := f.byHash[hash]
	if id == 0 {
		return 0
	}
	if at := f.bodies[id-1]; !bytes.Equal(f.Data[at.Offset:][:at.Length], body) {
		return 0
	}
	return id
}

// noteReference records that the current page refers to body.
func (f *Builder) noteReference(body *storedBody) {
	current := len(f.pages) - 1
	if int(body.page) == current {
		return
	}
	if !body.shared {
		body.shared = true
		f.pages[body.page].provided += body.Length
		f.pages[body.page].used += int64(body.Length)
	}
	f.pages[current].used += int64(body.Length)
}

// Weights divides the size of the file among its pages, in order. A page bears the bytes that no other page needs, and a part
// of the shared bodies in proportion to its use of them.
func (f *Builder) Weights() []uint32 {
	var shared, used float64
	for _, p := range f.pages {
		shared += float64(p.provided)
		used += float64(p.used)
	}
	weights := make([]uint32, len(f.pages))
	owed := 0.5 // fractions of a byte carry over, so that the weights add up to the size
	for i, p := range f.pages {
		end := uint32(len(f.Data))
		if i+1 < len(f.pages) {
			end = f.pages[i+1].offset
		}
		owed += shared * float64(p.used) / max(used, 1)
		part := uint32(owed)
		owed -= float64(part)
		weights[i] = end - p.offset - p.provided + part
	}
	return weights
}

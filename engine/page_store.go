package engine

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

// PageStore is a [Store] that also keeps page files, into which the engine moves queued messages that do not fit into
// memory. design/PAGING.md describes how the engine uses them.
//
// The methods that take a context wait for the disk. The engine calls them only on its background goroutines and on
// those of API callers, and holds no lock meanwhile.
type PageStore interface {
	Store
	// ChangePages stages c as one step, so a crash preserves all of it or nothing. It does not retain c.
	ChangePages(c *PageChange) Position
	// WritePageFile stores data as a new file, and returns its number, which is not 0. The file is as durable as a
	// committed change by then. A start deletes the files that no stored page refers to. It does not retain data.
	WritePageFile(ctx context.Context, data []byte) (file uint64, err error)
	// ReadPageFile fills the given parts of a file. If the data has been destroyed, the error wraps ErrPageLost.
	ReadPageFile(ctx context.Context, file uint64, parts []FilePart) error
	// RemovePageFiles deletes files. The removal of all their pages is committed.
	RemovePageFiles(ctx context.Context, files []uint64) error
	// PageSpace returns the bytes that the store can hold in all, or 0 if it has no limit, and the size that a page file
	// should not exceed.
	PageSpace() (capacity, fileSize int64)
}

// PageClient is a [StoreClient] that uses page files. The engine is one.
type PageClient interface {
	StoreClient
	// LivePages returns the bytes of page files that are in use. Live does not include them.
	LivePages() int64
}

// ErrPageLost means that a part of a page file is damaged or missing, and that no copy can replace it.
var ErrPageLost = pagefile.ErrLost

// FilePart is a range of a page file, and the buffer for its content.
type FilePart struct {
	Offset int64
	Data   []byte
}

// StoredPage is the record of a page: a run of queued deliveries with their messages. It is identified by Session and
// ID, and outlives the removal of its session.
type StoredPage struct {
	Session, ID    uint64
	File           uint64 // 0 if the page is not in a file of this store
	Offset, Length int64
	Messages       int    // how many it holds
	Data           []byte // the engine's description of the page

	Position Position // of its newest record; set by Load
	FileSize int64    // set by Load
}

// PageChange is a set of changes to one session's pages and deliveries.
type PageChange struct {
	Session uint64
	Put     []StoredPage // their Session is ignored
	Remove  []uint64     // IDs of pages
	Load    []LoadedDelivery
	End     []uint64 // sequence numbers of deliveries to remove

	// These record the progress of a stream's consumer together with its results.
	Record       *StoredSession      // as in Store.PutSession, or nil
	Subscription *StoredSubscription // as in Store.PutSubscription, or nil
	Complete     []uint64            // open messages, as in Store.EndPublication

	// If Publisher is not 0, the change also has the effect of Store.PutRelease for that session.
	Publisher uint64
	Release   StoredRelease
}

// LoadedDelivery is a delivery that returns from a page.
type LoadedDelivery struct {
	Delivery StoredDelivery
	Message  *Message
	IsStaged bool // the store has the message under the number in Delivery, and need not stage it again
}

// PageHomes is a [Homes] through which engines can read each other's pages and streams. A session with pages can move only to an
// engine that has one.
type PageHomes interface {
	Homes
	// CallPages calls [Backlog.Serve] on the node with the given ID.
	CallPages(ctx context.Context, node string, request []byte) (response []byte, err error)
}

package pagefile

// Source is where the content of some pages is: in a file of this store, or on another node. Its counters are guarded
// by the lock of the pager.
type Source struct {
	File uint64 // 0 for another node
	Size int64  // of the file
	LoanRef

	Pages    int
	Backups  int      // open backups that need the file, even if it has no pages
	Live     int64    // bytes of the file that belong to those pages, by their weights
	Released []uint64 // borrowed pages that are no longer needed, and that the lender has not been told of
	Since    int64    // the instant at which the first page was borrowed
	Lost     bool     // the origin has left the cluster
}

// LoanRef says whom borrowed pages belong to. The lender is the node that the session came from, and the origin is the
// one that has the file. They differ if the session has moved again before its pages were copied.
type LoanRef struct {
	Lender, Origin         string
	LenderLoan, OriginLoan uint64 // the number that the session had there
}

package store

import "slices"

// A burst of large messages leaves megabytes of buffers in the pool of each copy. They are dropped once smallRun groups in a row have
// had at most smallGroup bytes.
const smallGroup, smallRun = 64 << 10, 256

// countSmall notes the sizes of groups that are about to be written. The caller holds j.mu.
func (j *journal) countSmall(groups []*group) {
	for _, g := range groups {
		if j.small = min(j.small+1, smallRun); len(g.buf) > smallGroup {
			j.small = 0
		}
	}
}

// dropLargeBuffers removes the buffers that are no longer needed from the pool. The caller holds j.mu.
func (j *journal) dropLargeBuffers() {
	if j.small == smallRun {
		j.pool = slices.DeleteFunc(j.pool, func(g *group) bool { return cap(g.buf) > 4*smallGroup })
	}
}

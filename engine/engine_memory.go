package engine

// MemoryPressure reports how close the process is to its memory limit. The engine does not measure the process; the program
// that runs it calls SetMemoryPressure.
type MemoryPressure int32

// The levels of memory pressure. A rejected QoS 1 or 2 message gets the same response as when the store is full: reason
// code 0x97, or a disconnect in MQTT 3.x. A QoS 0 message is dropped only for the affected sessions. Wills are never
// rejected.
const (
	// MemoryNormal restricts nothing.
	MemoryNormal MemoryPressure = iota
	// MemoryHigh keeps the largest users of memory from growing: their queues, subscriptions, and retained and delayed
	// messages. Together, the others can grow by an eighth. It also rejects imported queues.
	MemoryHigh
	// MemoryCritical lowers that to a thirty-second. It also rejects new persistent sessions, and all new clients if their
	// number is a cause. A tenant that holds little memory is exempt from both.
	MemoryCritical
)

// SetMemoryPressure restricts what may grow from now on. It measures all sessions, and must not be called from a hook.
func (e *Engine) SetMemoryPressure(p MemoryPressure) {
	e.space.setMemoryPressure(p)
}

func (sp *space) setMemoryPressure(p MemoryPressure) {
	e := sp.e
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if p < e.memoryPressure() { // the limits must exist for as long as the pressure
		sp.memory.Store(int32(p))
	}
	sp.measure(p)
	sp.memory.Store(int32(p))
	e.pager.checkCleanAllowance()
}

// MemoryUse is a measurement of the process. Sizes are in bytes.
type MemoryUse struct {
	Live  int64 // without garbage
	High  int64 // the value of Live from which the program reports [MemoryHigh]
	Limit int64
}

// SetMemoryUse lets the engine free memory before there is any pressure: the queues of clean sessions move to disk, and old sessions
// may end (see Zone.ExtendSessions). Call it after each garbage collection, and not with an older measurement. Without it, those queues
// move only under pressure or at 64 MiB each, and no session ends for lack of memory.
func (e *Engine) SetMemoryUse(u MemoryUse) {
	p := &e.pager
	others := u.Live - p.clean.inMemory.Load()
	room := u.High - u.High/8 - others
	p.clean.allowance.Store(min(room, u.Limit/8*3)) // the rest is for what grows until the next collection
	p.checkCleanAllowance()
	e.space.reclaimer.noteMemory(u.Limit, -room)
}

func (e *Engine) memoryPressure() MemoryPressure { return MemoryPressure(e.space.memory.Load()) }

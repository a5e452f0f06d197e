package node

// Announce logs the summary of a start, as Supervise does.
func (n *Node) Announce() { n.announce() }

package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// alarmHeartbeats is how many heartbeat intervals a condition must last to raise an alarm. Copies are normally placed,
	// and homes adopted, in less time.
	alarmHeartbeats    = 10
	failureLogInterval = 10 * time.Second
	// pairGrace is how long a cluster may have two nodes without a warning, because it has two on its way from one to three.
	pairGrace = 5 * time.Minute
	// shortageDelay keeps a burst from raising the alarm about the capacity for a failover.
	shortageDelay = 20 * time.Second
)

// replicationAlarms is the state of the replication alarms. Only the loop uses it.
type replicationAlarms struct {
	since   map[string]time.Time // by alarm ID: since when its condition has applied
	checked time.Time
}

func (r *Replicator) logFailure(message, home string, err error) {
	if suppressed, ok := r.failureLog.Allow(failureLogInterval); ok {
		r.c.log.Warn(message, "home", home, "err", err, loglimit.Key, suppressed)
	}
}

func (r *Replicator) updateAlarms() {
	now := time.Now()
	if now.Sub(r.alarms.checked) < r.c.o.Heartbeat/2 && !r.s.IsAlone() { // a node that is alone may have no further round
		return
	}
	r.alarms.checked = now
	members := r.s.Members()
	if r.c.expectsReturn() {
		r.postponeAlarm(alarm.UnderReplicated)
	}
	r.setAlarm(alarm.UnderReplicated, r.describeMissingCopies(members))
	r.setAlarm(alarm.ReplicationRacks, r.DescribeRackRisk())
	r.setAlarm(alarm.AdoptionStalled, r.describeStalledAdoption())
	r.setAlarm(alarm.AdoptionUnfinished, r.describeUnfinishedAdoptions())
	r.setAlarmAfter(shortageDelay, alarm.FailoverShortage, r.c.describeShortages())
	r.setAlarm(alarm.CopyUnreadable, r.describeUnopenedCopies())
	r.setAlarmAfter(pairGrace, alarm.ClusterTwoNodes, describePair(members))
}

func (r *Replicator) describeUnopenedCopies() string {
	var sentences []string
	for home, err := range r.copies.OpenErrors() {
		sentences = append(sentences, fmt.Sprintf("The copy of the sessions of %s on %s cannot be opened: %v.", r.ownerOf(home), r.c.o.Node, err))
	}
	if len(sentences) == 0 {
		return ""
	}
	slices.Sort(sentences)
	return strings.Join(sentences, " ") + " Check the disk and the owner of the files. The node keeps trying."
}

func describePair(members []raftstore.Member) string {
	if len(members) != 2 {
		return ""
	}
	advice := "Add a third node, or run a single node. With cluster.role = tiebreaker, the third node serves no clients, and a small machine is enough."
	if members[0].Tiebreaker || members[1].Tiebreaker {
		advice = "Add a second server, or remove the tiebreaker."
	}
	return "While either node is down, even for a planned restart, the other has no quorum: it rejects persistent clients that connect, " +
		"and settings cannot be changed. " + advice
}

// setAlarm is setAlarmAfter with a delay of alarmHeartbeats.
func (r *Replicator) setAlarm(d *alarm.Definition, summary string) {
	r.setAlarmAfter(alarmHeartbeats*r.c.o.Heartbeat, d, summary)
}

// postponeAlarm begins the delay of setAlarm again, unless it has already ended.
func (r *Replicator) postponeAlarm(d *alarm.Definition) {
	if since, applies := r.alarms.since[d.ID()]; applies && time.Since(since) <= alarmHeartbeats*r.c.o.Heartbeat {
		r.alarms.since[d.ID()] = time.Now()
	}
}

// setAlarmAfter raises an alarm once it has had a summary for the given time, and clears it when the summary is empty.
func (r *Replicator) setAlarmAfter(delay time.Duration, d *alarm.Definition, summary string) {
	id := d.ID()
	since, applies := r.alarms.since[id]
	switch {
	case summary == "" && applies:
		delete(r.alarms.since, id)
		r.c.clearAlarm(id)
	case summary == "":
	case !applies:
		r.alarms.since[id] = time.Now()
	case time.Since(since) > delay:
		r.c.raiseAlarm(d.New(summary))
	}
}

func (r *Replicator) describeMissingCopies(members []raftstore.Member) string {
	wanted, possible := copiesFor(r.c.o.Replication().Copies, len(members))
	switch {
	case wanted == 1:
		return ""
	case possible < wanted:
		return fmt.Sprintf("cluster.replication.copies is %d, but the cluster has only %d nodes. Add nodes, or lower the setting.", wanted, len(members))
	}
	var owners []string
	for _, h := range r.c.Replication().Homes {
		if h.UnderReplicated {
			owners = append(owners, h.Owner)
		}
	}
	if len(owners) == 0 {
		return ""
	}
	disks, remedy, lag := "", "", ""
	for _, m := range members {
		if m.Tiebreaker && len(members) == 3 {
			lag = r.describeLag(m)
		}
		if m.ID != r.c.self && !r.c.isAlive(m.ID) && !r.c.isBehindBrokenLink(m.ID) {
			remedy = "start or replace the nodes that are down, and "
		}
		if r.c.diskWaitOf(m.ID) >= stalledAfter {
			disks += " Check the disk of " + m.Name + "."
		} else if r.isDiskFull(m.ID) {
			disks += " The disk of " + m.Name + " is full: free disk space there."
		}
	}
	if remedy == "" && disks == "" {
		remedy = "check the links between the nodes, and "
	}
	return lag + fmt.Sprintf("The sessions of %s have fewer than %d current copies.%s "+
		"Before you stop another node, %swait until all copies have caught up.",
		strings.Join(slices.Compact(owners), ", "), wanted, disks, remedy)
}

// isDiskFull reports whether a running member has no space for one of its journals.
func (r *Replicator) isDiskFull(id string) bool {
	if id == r.c.self {
		return r.hasFullCopy()
	}
	return r.c.isAlive(id) && r.c.lastStateOf(id).DiskFull
}

// describeLag says why a tiebreaker that runs cannot make up a quorum with each server, or returns "".
func (r *Replicator) describeLag(tiebreaker raftstore.Member) string {
	const effect = "so the cluster cannot lose a server now"
	if ends := r.c.findBrokenLinks(tiebreaker.ID); ends != nil {
		return fmt.Sprintf("The tiebreaker %s has no link to %s, %s. ", tiebreaker.Name, r.c.nameOf(ends[0]), effect)
	}
	if r.hasFallenBehind(tiebreaker.ID) {
		return fmt.Sprintf("The tiebreaker %s has fallen behind, %s. Check its disk, CPU and network. ", tiebreaker.Name, effect)
	}
	return ""
}

// hasFallenBehind reports whether a member runs, but one of its copies is not current.
func (r *Replicator) hasFallenBehind(id string) bool {
	if id != r.c.self && !r.c.isAlive(id) {
		return false
	}
	isBehind := func(k raftstore.Copy) bool { return k.Node == id && (k.Behind || !k.Voter) }
	return !r.c.canWrite(id) || slices.ContainsFunc(r.s.View().Homes(), func(h raftstore.Home) bool { return slices.ContainsFunc(h.Copies, isBehind) })
}

// DescribeRackRisk names a rack whose loss would cost a quorum, or returns "".
func (r *Replicator) DescribeRackRisk() string {
	members := r.s.Members()
	row, _ := r.s.View().Home(r.own.id)
	if !row.Replicated() {
		return ""
	}
	racks := map[string]string{}
	for _, m := range members {
		racks[m.ID] = m.Rack
	}
	// A new home has two copies until a node that is down returns, which no choice of racks would change.
	if rack := rackWithQuorum(row.Voters(), racks); rack != "" && len(row.Voters()) != 2 {
		return fmt.Sprintf("The loss of rack %s would leave this node's sessions without a quorum. "+
			"Spread the nodes over at least three racks, and restart each node that has moved with its new cluster.replication.rack.", rack)
	}
	var voters []string
	for _, m := range members {
		if m.Voter {
			voters = append(voters, m.ID)
		}
	}
	if rack := rackWithQuorum(voters, racks); rack != "" {
		return fmt.Sprintf("The loss of rack %s would leave the metadata without a quorum, which adoption needs. "+
			"The first %d nodes to join are its voters; spread them over at least three racks.", rack, raftstore.MaxVoters)
	}
	return ""
}

func (r *Replicator) describeStalledAdoption() string {
	for _, row := range r.s.View().Homes() {
		vac := r.vacancies[row.ID]
		if vac == nil || vac.due.IsZero() || vac.isAdvancing(time.Now(), r.c.o.Heartbeat) || r.isTiebreakerHome(row.ID) {
			continue
		}
		const newClients = " Until the adoption, new persistent clients may be rejected too."
		if vac.loader != "" {
			return fmt.Sprintf("The sessions of %s are unavailable, because %s makes no progress in loading them. Check the log and the disk of %[2]s.%s",
				r.c.nameOf(row.Owner), r.c.nameOf(vac.loader), newClients)
		}
		if errors.Is(vac.why, errCopyDamaged) {
			return fmt.Sprintf("The sessions of %s have not been adopted. The copy on %s is damaged, so they need an intact copy on another node. "+
				"If no member has one, removing %[1]s discards these sessions and their queued messages.%[3]s%[4]s",
				r.c.nameOf(row.Owner), r.c.o.Node, newClients, r.describeMissingVoters(row))
		}
		if vac.why != nil {
			return fmt.Sprintf("The sessions of %s have not been adopted: %v.%s", r.c.nameOf(row.Owner), vac.why, newClients)
		}
		return fmt.Sprintf("The sessions of %s have not been adopted, which needs a quorum of their copies.%s%s",
			r.c.nameOf(row.Owner), newClients, r.describeMissingVoters(row))
	}
	return ""
}

// describeMissingVoters names the copies of a home that cannot vote, and says what to do about them.
func (r *Replicator) describeMissingVoters(row raftstore.Home) (text string) {
	st := r.statusOf(row.ID)
	var advice string
	for _, node := range row.Voters() {
		switch name := r.c.nameOf(node); {
		case !r.isOtherMember(node):
		case hasLostCopy(st, node):
			text += fmt.Sprintf(" The copy on %s is damaged or missing.", name)
		case r.c.IsTiebreaker(node) && r.c.isBehindBrokenLink(node): // nobody steps aside for that link
			advice += fmt.Sprintf(" Repair the link to %s.", name)
		case !r.c.isAlive(node) && !r.s.HasLeader(): // a removal needs a quorum
			advice += fmt.Sprintf(" Start %s.", name)
		case !r.c.isAlive(node):
			advice += fmt.Sprintf(" Start %s. If that node is lost for good, run \"lacewing ctl cluster force-leave %[1]s\".", name)
		case !r.c.canWrite(node):
			text += fmt.Sprintf(" The disk of %s does not respond.", name)
		}
	}
	return text + advice
}

// setUnfinished records what the guest of a home is waiting for, or nil if it is making progress.
func (r *Replicator) setUnfinished(home string, wait *api.HomeWait) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unfinished[home] = wait
	if wait == nil {
		delete(r.unfinished, home)
	}
}

// waitOf returns what a guest on this node is waiting for, or nil.
func (c *Cluster) waitOf(home string) *api.HomeWait {
	r := c.replicator.Load()
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unfinished[home]
}

func (r *Replicator) describeUnfinishedAdoptions() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var sentences []string
	for _, wait := range r.unfinished {
		sentences = append(sentences, wait.Message)
	}
	slices.Sort(sentences)
	return strings.Join(sentences, " ")
}

// classifyWait returns the main reason for the wait that describeGuest describes.
func classifyWait(s engine.GuestStatus, missingRoom string) api.HomeWaitReason {
	switch {
	case missingRoom != "":
		return api.WaitsForStoreSpace
	case s.Backups > 0:
		return api.WaitsForBackup
	case s.Outbound > 0:
		return api.WaitsForConnectors
	}
	return api.WaitsForNodes
}

// describeGuest says what keeps an adopted home from being retired. missingRoom is the result of Home.describeMissingRoom.
func (r *Replicator) describeGuest(row raftstore.Home, s engine.GuestStatus, missingRoom string) string {
	var left []string
	for _, x := range []struct {
		what  string
		count int
	}{
		{"sessions", s.Sessions}, {"unfinished moves", s.Moves}, {"messages for other nodes", s.Messages}, {"delayed messages", s.Delayed},
		{"messages for web hooks, bridges and sinks", s.Outbound}, {"wills and disconnect events", s.Connections},
		{"running backups", s.Backups},
	} {
		if x.count > 0 {
			left = append(left, fmt.Sprintf("%s: %d", x.what, x.count))
		}
	}
	owner := r.c.nameOf(row.Owner)
	if len(left) > 0 {
		advice := " Start or remove any other node that is down."
		if s.Backups > 0 {
			advice = " Let the backup finish, or interrupt it."
		}
		if missingRoom != "" {
			advice = " It waits because " + missingRoom + ". Until then, those messages stay replicated in the adopted home, and clients receive them from there."
		}
		if s.Sessions > 0 {
			advice += ` If a node is draining, run "lacewing ctl cluster drain --stop" on it. If the nodes are short of memory or disk space, add some.`
		}
		if s.Outbound > 0 {
			advice += ` Check the remote brokers with "lacewing ctl bridges list".`
		}
		return fmt.Sprintf("The adopted home of %s is not empty (%s).%s", owner, strings.Join(left, "; "), advice)
	}
	var nodes []string
	for _, id := range s.Waiting {
		if peer, found := r.s.View().Home(id); found {
			id = peer.Owner
		}
		nodes = append(nodes, r.c.nameOf(id))
	}
	return fmt.Sprintf("The adopted home of %s is empty, but these nodes have not confirmed that they have its retained messages: %s. "+
		"Start or remove the nodes that are down, and use the same retainer limits on all nodes.",
		owner, strings.Join(nodes, ", "))
}

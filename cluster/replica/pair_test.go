package replica

import (
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

func TestDropPartner(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		if c.node("a").CanDropPartner(testHome) {
			t.Error("one of three voters may drop the others")
		}
		c.place(q, "a", "b")
		c.commit(q, 200, 20)
		if c.node("b").CanDropPartner(testHome) {
			t.Error("the partner may drop the owner")
		}
		c.powerLoss("b")
		c.powerLoss("a")
		a := c.start("a")
		wantErr(t, "drop", a.DropPartner(testHome), nil)
		wantErr(t, "confine", a.Confine(testHome), nil)
		j, err := a.Own()
		wantErr(t, "own", err, nil)
		time.Sleep(5 * heartbeat)
		if wantErr(t, "confined", j.Err(), ErrNoQuorum); j.Term() == 0 {
			t.Fatal("the journal has not been elected")
		}
		wantErr(t, "release", j.Release(), nil)
		c.expect(c.run(j, j.Lead(t.Context())), 181, 200)
	})
}

// The partner may have committed a change that the owner has only stored.
func TestPartnerStaysDuringAChangeOfTheVoters(t *testing.T) {
	for kind, want := range map[pb.ConfChangeType]error{pb.ConfChangeAddLearnerNode: nil, pb.ConfChangeAddNode: errDispensable} {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			c.place(c.replicated(3), "a", "b")
			c.powerLoss("b")
			g := c.node("a").group(testHome)
			wantErr(t, "propose", g.do(func() { g.proposeChange("test", "c", map[uint64]string{7: "c"}, change(kind, 7)) }), nil)
			time.Sleep(heartbeat)
			c.powerLoss("a")
			wantErr(t, kind.String(), c.start("a").DropPartner(testHome), want)
		})
	}
}

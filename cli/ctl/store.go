package ctl

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/backup"
	"github.com/lacewing-mqtt/lacewing/internal/badblock"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func (s *session) storeCommand() *cobra.Command {
	check := leaf("check", "Check the data directory of a stopped node for damage", func(cmd *cobra.Command, _ []string) error {
		return s.offlineStore(cmd, checkDataDir)
	})
	var backupFile string
	var acceptLoss bool
	repair := leaf("repair", "Repair the damaged data directory of a stopped node", func(cmd *cobra.Command, _ []string) (err error) {
		o := raftstore.RepairOptions{AcceptLoss: acceptLoss}
		if backupFile != "" {
			if o.Backup, err = readMetadataBackup(cmd, backupFile); err != nil {
				return err
			}
		}
		return s.offlineStore(cmd, func(dir string) (dataReport, error) { return repairDataDir(dir, o) })
	})
	repair.Flags().StringVar(&backupFile, "metadata-from", "", "replace lost metadata with that in a backup (`FILE`) of this node")
	repair.Flags().BoolVar(&acceptLoss, "accept-metadata-loss", false, "keep the readable part of the metadata; the node then starts closed")
	repair.MarkFlagsMutuallyExclusive("metadata-from", "accept-metadata-loss")
	for _, c := range []*cobra.Command{check, repair} {
		c.Annotations = map[string]string{offline: "yes"}
	}
	return group("store", "Inspect and repair the on-disk store of sessions and messages",
		leaf("status", "Show the store's durability, size and write latency", s.storeStatus), check, repair)
}

func (s *session) storeStatus(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[nodeapi.StoreStatus](s.Control.StoreStatus(cmd.Context()))
	return s.show(cmd, a.Raw, err, func() error {
		v, w := a.Value, cmd.OutOrStdout()
		fmt.Fprintf(w, "durability      %s: %s\n", v.Durability, v.Promise)
		if v.Error != nil {
			fmt.Fprintf(w, "write error     %s\n", *v.Error)
		}
		limit := "no limit"
		if v.MaxBytes > 0 {
			limit = bytesize.Format(v.MaxBytes)
		}
		fmt.Fprintf(w, "on disk         %s (limit %s), of which at most %s is in use\n", bytesize.Format(v.Bytes), limit, bytesize.Format(min(v.LiveBytes, v.Bytes)))
		fmt.Fprintf(w, "journal         %s in %s\n", bytesize.Format(v.Bytes-orZero(v.PageBytes)), count(v.Segments, "file"))
		fmt.Fprintf(w, "long queues     %s in page files\n", bytesize.Format(orZero(v.PageBytes)))
		fmt.Fprintf(w, "also on disk    %s reserved for future writes, %s in copies of other nodes' stores\n", bytesize.Format(orZero(v.ReservedBytes)), bytesize.Format(orZero(v.CopiesBytes)))
		fmt.Fprintf(w, "committed       %d changes in %d batches, %s; %s rewritten\n", v.Changes, v.Commits, bytesize.Format(v.CommittedBytes), bytesize.Format(v.RewrittenBytes))
		fmt.Fprintf(w, "batch size      p50 %.0f, p99 %.0f changes\n", v.GroupP50, v.GroupP99)
		seconds := func(x float64) time.Duration { return time.Duration(x * float64(time.Second)).Round(time.Microsecond) }
		fmt.Fprintf(w, "commit latency  p50 %s, p99 %s\n", seconds(v.CommitP50Seconds), seconds(v.CommitP99Seconds))
		mean := time.Duration(0)
		if v.Syncs > 0 {
			mean = seconds(v.SyncSeconds / float64(v.Syncs))
		}
		_, err = fmt.Fprintf(w, "syncs           %d, %s on average; %d I/O errors\n", v.Syncs, mean, v.Faults)
		return err
	})
}

// dataReport is the result of a check or a repair.
type dataReport struct {
	*store.Report
	Metadata *raftstore.CheckReport `json:",omitempty"`
	Copies   []copyReport           `json:",omitempty"`
	Others   []fileDamage           `json:",omitempty"`

	dir string
}

// copyReport describes the copy of another node's store.
type copyReport struct {
	Dir          string
	Bytes        int64
	MissingPages int // page files; a copy that was behind gets them from the others
	Damage       []string
}

func checkDataDir(dir string) (r dataReport, err error) {
	r.dir = dir
	if r.Report, err = store.Check(filepath.Join(dir, node.StoreDir)); err != nil {
		return r, err
	}
	if r.Metadata, err = raftstore.Check(dir); err != nil {
		return r, err
	}
	if r.Others, err = checkOtherFiles(dir); err != nil {
		return r, err
	}
	copies, err := cluster.CopyDirs(dir)
	if err != nil {
		return r, err
	}
	for _, path := range copies {
		found, err := store.Check(path)
		if err != nil {
			return r, err
		}
		c := copyReport{Dir: path, Bytes: found.Bytes}
		for _, d := range found.Damage {
			if _, err := os.Stat(filepath.Join(path, d.File)); errors.Is(err, fs.ErrNotExist) && filepath.Ext(d.File) == ".page" {
				c.MissingPages++
			} else {
				c.Damage = append(c.Damage, d.String())
			}
		}
		r.Copies = append(r.Copies, c)
	}
	return r, nil
}

// repairDataDir repairs what no other node can replace. It changes nothing unless everything can be checked.
func repairDataDir(dir string, o raftstore.RepairOptions) (dataReport, error) {
	r, err := checkDataDir(dir)
	if err != nil {
		return r, err
	}
	takesKey := r.Metadata.LacksKey() && o.Backup != nil && cluster.MemberMark(dir) == ""
	if !r.Metadata.Incomplete && !takesKey && (o.Backup != nil || o.AcceptLoss) {
		return r, errors.New("no metadata is lost, so nothing was changed; omit --metadata-from and --accept-metadata-loss")
	}
	if takesKey || (r.hasMetadataDamage() && cluster.MemberMark(dir) == "") {
		r.Metadata, err = raftstore.Repair(dir, o)
	}
	if errors.Is(err, raftstore.ErrOtherNode) {
		err = fmt.Errorf(`%w; repair with --accept-metadata-loss, start the node, and run "lacewing ctl restore --metadata-only FILE"`, err)
	}
	if err == nil && r.hasStoreDamage() && !r.Replicated {
		r.Report, err = store.Repair(filepath.Join(dir, node.StoreDir))
	}
	if err != nil {
		return r, err
	}
	return r, setAsideFiles(dir, r.Others)
}

func (r dataReport) hasStoreDamage() bool { return len(r.Damage) > 0 && r.Saved == "" }
func (r dataReport) hasMetadataDamage() bool {
	return len(r.Metadata.Damage) > 0 && r.Metadata.Saved == ""
}

// readMetadataBackup returns the metadata in a backup of either kind.
func readMetadataBackup(cmd *cobra.Command, name string) (io.Reader, error) {
	name, f, err := openBackup(cmd, name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	var metadata bytes.Buffer
	file := bufio.NewReader(f)
	if magic, _ := file.Peek(len(backup.Magic)); string(magic) == backup.Magic { // the next read repeats an error
		_, err = backup.Verify(file, &metadata)
	} else {
		_, err = metadata.ReadFrom(file)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return &metadata, nil
}

// offlineStore runs a check or a repair and prints its report.
func (s *session) offlineStore(cmd *cobra.Command, run func(dir string) (dataReport, error)) error {
	if s.where.URL != "" {
		return errors.New("this command works on local files, so it does not support --url; use --data-dir")
	}
	dir, err := s.where.Dir()
	if err != nil {
		return err
	}
	r, err := run(dir)
	if errors.Is(err, store.ErrInUse) || errors.Is(err, raftstore.ErrInUse) {
		return fmt.Errorf("a node is running in the data directory %s; stop it first", dir)
	}
	if errors.Is(err, badblock.ErrUnavailable) {
		return fmt.Errorf("%w; if the disk works and only this file stays unreadable, move the file out of the data directory and try again", err)
	}
	if err != nil {
		return err
	}
	if s.json {
		text, err := json.Marshal(r)
		if err != nil {
			return err
		}
		err = printJSON(cmd.OutOrStdout(), text)
		return errors.Join(err, damageError(r))
	}
	if err := printReport(cmd.OutOrStdout(), r); err != nil {
		return err
	}
	return damageError(r)
}

// damageError says what to do about the damage that is left, or returns nil.
func damageError(r dataReport) error {
	var errs []error
	repair, needsRepair := "lacewing ctl store repair --data-dir "+shell.Quote(r.dir), r.hasStoreDamage() && !r.Replicated
	if r.hasStoreDamage() && r.Replicated {
		errs = append(errs, errors.New("the store is damaged; it is replicated, so start the node, and its sessions are restored from the other copies"))
	}
	mark := cluster.MemberMark(r.dir)
	if needsRepair && mark != "" { // a lost journal does not show whether it was replicated
		errs = append(errs, errors.New("the node is a cluster member, so try to start it first: if its store has copies, it needs no repair"))
	}
	switch {
	case !r.hasMetadataDamage():
	case mark != "":
		errs = append(errs, fmt.Errorf("the metadata of a cluster member is damaged; if the node does not start, let it rejoin with an empty data directory, "+
			"which loses the sessions that are not replicated; if its cluster has no other node anymore, delete %s and run: %s", mark, repair))
	case r.Metadata.Incomplete:
		errs = append(errs, fmt.Errorf(`a part of the metadata is lost; to keep the sessions and messages, run "%s --metadata-from FILE" with a backup, `+
			`or "%[1]s --accept-metadata-loss" without one`, repair))
	default:
		needsRepair = true
	}
	if m := r.Metadata; len(m.LostSecrets) > 0 && !m.WrongKey && len(m.Damage) == 0 {
		errs = append(errs, errors.New("seal.key does not match the stored secrets; put the original file back, or start the node and create them again"))
	}
	for _, f := range r.Others {
		needsRepair = needsRepair || (f.Expendable && !f.SetAside)
		if !f.Expendable {
			errs = append(errs, fmt.Errorf("the node cannot recreate %s; replace it with a copy", filepath.Join(r.dir, f.Name)))
		}
	}
	if needsRepair {
		errs = append(errs, errors.New("the data directory is damaged; to repair it, run: "+repair))
	}
	if slices.ContainsFunc(r.Copies, func(c copyReport) bool { return len(c.Damage) > 0 }) {
		errs = append(errs, errors.New("a copy of another node's store is damaged; start the node, and the copy is replaced from the others"))
	}
	return errors.Join(errs...)
}

func printReport(w io.Writer, r dataReport) error {
	for _, f := range r.Files {
		note := ""
		if f.Leftover {
			note = ", no longer needed"
		}
		fmt.Fprintf(w, "%s  %s, %d batches, %d changes%s\n", f.Name, bytesize.Format(f.Used), f.Groups, f.Records, note)
	}
	fmt.Fprintf(w, "sessions %d, subscriptions %d, deliveries %d, QoS 2 identifiers %d, messages %d, retained %d, delayed %d\n",
		r.Sessions, r.Subscriptions, r.Deliveries, r.Releases, r.Messages, r.Retained, r.Delayed)
	if r.PageFiles > 0 {
		fmt.Fprintf(w, "%d more deliveries are in %d page files of %s\n", r.Paged, r.PageFiles, bytesize.Format(r.PageBytes))
	}
	if errors.Is(r.Flaw, store.ErrBitFlipped) {
		fmt.Fprintln(w, "the journal has a flipped bit, which the next start corrects; check the disk")
	}
	if errors.Is(r.Flaw, store.ErrEndDamaged) {
		fmt.Fprintf(w, "the last %d bytes are damaged and may have been acknowledged; the next start discards them; check the disk\n", r.Torn)
	} else if r.Torn > 0 && len(r.Damage) == 0 { // a truncated file ends in the same way
		fmt.Fprintf(w, "the last %d bytes are an incomplete write from when the node stopped; nothing in them was acknowledged\n", r.Torn)
	}
	for _, d := range r.Damage {
		fmt.Fprintf(w, "damaged: %s\n", d)
	}
	for _, q := range r.Queues {
		fmt.Fprintf(w, "affected: %s\n", q)
	}
	for _, sentence := range r.Recovery.Consequences {
		fmt.Fprintln(w, sentence)
	}
	if r.Saved != "" {
		fmt.Fprintf(w, "repaired; the original files are in %s\n", r.Saved)
	}
	printMetadataReport(w, r.Metadata)
	for _, f := range r.Others {
		fmt.Fprintf(w, "damaged: %s: %s\n", f.Name, f.Problem)
		if f.SetAside {
			fmt.Fprintf(w, "renamed to %s.damaged; the node creates a new file if it needs one\n", f.Name)
		}
	}
	for _, c := range r.Copies {
		name := filepath.Base(c.Dir)
		fmt.Fprintf(w, "copy %s: %s\n", name, bytesize.Format(c.Bytes))
		if c.MissingPages > 0 {
			fmt.Fprintf(w, "it lacks %s, which it gets from the other copies\n", count(c.MissingPages, "page file"))
		}
		for _, d := range c.Damage {
			fmt.Fprintf(w, "damaged: %s: %s\n", name, d)
		}
	}
	hasFlaw := r.Flaw != nil || r.Metadata.WrongKey || r.Metadata.Saved != ""
	if found := len(r.Damage) + len(r.Metadata.Damage) + len(r.Others); found > 0 || hasFlaw || damageError(r) != nil {
		return nil
	}
	_, err := fmt.Fprintln(w, "no damage")
	return err
}

func printMetadataReport(w io.Writer, m *raftstore.CheckReport) {
	fmt.Fprintf(w, "metadata: snapshots %d, log entries %d\n", m.Snapshots, m.Entries)
	for _, d := range m.Damage {
		fmt.Fprintf(w, "damaged: %s\n", d)
	}
	verdict := "cannot be decrypted, and must be created again"
	if m.WrongKey {
		verdict = "must be created again in that case"
		fmt.Fprintln(w, "seal.key differs from the key in the log; the next start replaces it, unless the cookie has changed or is lost, or cluster.listen is off")
	}
	for _, name := range m.LostSecrets {
		fmt.Fprintf(w, "%s: %s\n", verdict, name)
	}
	if len(m.LostSecrets) > 0 {
		fmt.Fprintln(w, `a single node can take the key from a backup instead, with "lacewing ctl store repair --metadata-from FILE"`)
	}
	if m.Saved != "" {
		fmt.Fprintf(w, "repaired the metadata; the original files are in %s\n", m.Saved)
	}
	if m.Salvaged {
		fmt.Fprintln(w, `The node will reject clients and API calls. Start it, check its users, passwords, bans and settings, and then run "lacewing ctl restore --accept".`)
		fmt.Fprintln(w, "If the default admin user is lost, it is created again with its default password. Change that password first.")
	} else if m.Saved != "" && m.Incomplete {
		fmt.Fprintln(w, "All changes to users, passwords, bans and settings since the backup are lost.")
	}
}

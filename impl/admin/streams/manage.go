package streams

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// listTimeout is how long the homes may take to list their streams.
const listTimeout = 2 * time.Second

// Streams lists the streams, or only the one that covers a filter if that is not "".
func (s *Service) Streams(ctx context.Context, covering string) (api.StreamList, error) {
	c := s.definitions()
	if covering != "" {
		if err := checkFilter(covering); err != nil {
			return api.StreamList{}, err
		}
	}
	all := s.describeAll(ctx, c)
	if covering != "" {
		name := c.covering(covering)
		all = slices.DeleteFunc(all, func(st api.Stream) bool { return st.Name != name })
	}
	s.describeSpace(ctx, c, all)
	return api.StreamList{Items: all}, s.countReaders(ctx, all)
}

func checkFilter(filter string) error {
	if !topic.ValidFilter(filter) || !utf8.ValidString(filter) {
		return invalid("%.140q is not a valid topic filter", filter)
	}
	if strings.Contains("/"+filter+"/", "/ /") {
		return invalid("the filter %.140q has a level that is only a space; use the wildcard +, which is written %%2B in a URL", filter)
	}
	return nil
}

// Stream returns one stream.
func (s *Service) Stream(ctx context.Context, name string) (api.Stream, error) {
	c := s.definitions()
	info, err := s.info(ctx, name)
	if _, isStored := find(c.stored, name); errors.Is(err, engine.ErrNoStream) && (isStored || c.isInFile(name)) {
		err = nil
	}
	if err != nil {
		return api.Stream{}, Translate(name, err)
	}
	one := []api.Stream{s.describe(c, name, info, api.StreamPending)}
	s.describeSpace(ctx, c, one)
	err = s.countReaders(ctx, one)
	return one[0], err
}

func (s *Service) info(ctx context.Context, name string) (engine.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, admin.NodeTimeout)
	defer cancel()
	return s.engine.Info(ctx, name)
}

// Existing returns the streams of the reachable homes. Its error means that the list may be incomplete.
func (s *Service) Existing(ctx context.Context) ([]engine.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	return s.engine.List(ctx)
}

func (c *catalog) isInFile(name string) bool {
	_, found := find(c.file, name)
	return found
}

// describeAll describes the streams that exist or are defined, without their readers.
func (s *Service) describeAll(ctx context.Context, c *catalog) []api.Stream {
	existing, err := s.Existing(ctx)
	missing := api.StreamPending
	if err != nil {
		missing = api.StreamUnavailable
	}
	infos := map[string]engine.StreamInfo{}
	for _, d := range slices.Concat(c.file, c.stored) {
		infos[d.Name] = engine.StreamInfo{}
	}
	for _, info := range existing {
		infos[info.Name] = info
	}
	all := []api.Stream{}
	for name, info := range infos {
		all = append(all, s.describe(c, name, info, missing))
	}
	slices.SortFunc(all, func(a, b api.Stream) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// describe combines a stream's definition and state. If the stream was not found, info is zero and its state is missing.
func (s *Service) describe(c *catalog, name string, info engine.StreamInfo, missing api.StreamState) api.Stream {
	out := api.Stream{
		Name: name, Filters: []string{}, MaxAge: "0", MaxSize: "0", Source: api.StreamUndefined, State: missing,
		Messages: info.Messages, Bytes: info.Bytes, FirstOffset: int64(info.FirstOffset), LastOffset: int64(info.LastOffset), Dropped: info.Dropped,
	}
	if info.Name != "" {
		out.State, out.Node = api.StreamStopped, conv.NonZero(s.hostOf(info.Home))
	}
	if len(info.Filters) > 0 {
		out.State = api.StreamRecording
	}
	if info.Messages > 0 {
		out.Oldest, out.Newest = new(info.Oldest.UTC()), new(info.Newest.UTC())
	}
	d, isDefined := find(slices.Concat(c.file, c.stored), name)
	if !isDefined {
		return out
	}
	limits, _ := parse(d) // the error of a stored definition is its problem
	out.Filters, out.MaxAge, out.MaxSize, out.Etag = d.Filters, d.MaxAge, d.MaxSize, admin.ETag(s.cluster.Store.View(), d)
	out.MaxAgeSeconds, out.MaxSizeBytes, out.Replay = int64(limits.MaxAge/time.Second), limits.MaxBytes, new(!d.NoReplay)
	out.Source, out.Problem = api.StreamFromAPI, conv.NonZero(s.problemOf(d, out.State, info))
	if c.isInFile(name) {
		out.Source = api.StreamFromFile
	} else if why := c.ignored[name]; why != nil {
		out.Problem = new(why.Error())
		return out
	}
	if warnings := warningsOf(limits); len(warnings) > 0 {
		out.Warnings = &warnings
	}
	return out
}

// hostOf returns the name of the node that runs a home.
func (s *Service) hostOf(home string) string {
	if home == "" {
		return s.cluster.NodeName()
	}
	return s.cluster.Members()[s.cluster.Store.View().HostOf(home)]
}

func (s *Service) countReaders(ctx context.Context, streams []api.Stream) error {
	if len(streams) == 0 {
		return nil
	}
	nodes, err := askReaders.Ask(ctx, s.cluster, "", struct{}{})
	for _, node := range nodes {
		for i := range streams {
			n := node.Value[streams[i].Name]
			streams[i].Readers += n.Readers
			streams[i].Gaps += n.Gaps
		}
	}
	return err
}

// SaveStream stores a definition, and waits until the stream records. name is the name in the path, or "" to create a stream.
func (s *Service) SaveStream(ctx context.Context, name string, spec api.StreamSpec) (api.Stream, error) {
	create := name == ""
	if !create && conv.Or(spec.Name, name) != name {
		return api.Stream{}, invalid("the name in the body differs from the name in the path; names cannot be changed")
	}
	name = conv.Or(spec.Name, name)
	audit.Target(ctx, "stream "+name)
	err := s.change(ctx, func(view raftstore.View) error {
		old, exists := view.Stream(name)
		d := Definition{
			Name: name, Filters: spec.Filters,
			MaxAge:   strings.TrimSpace(conv.Or(spec.MaxAge, cmp.Or(old.MaxAge, DefaultMaxAge))),
			MaxSize:  strings.TrimSpace(conv.Or(spec.MaxSize, cmp.Or(old.MaxSize, DefaultMaxSize))),
			NoReplay: !conv.Or(spec.Replay, !old.NoReplay),
		}
		if err := Check(d); err != nil {
			return invalid("%v", err)
		}
		if exists && create {
			return admin.Refuse(admin.AlreadyExists, "stream %s already exists", name)
		}
		if err := s.checkPrecondition(ctx, view, name); err != nil {
			return err
		}
		if err := s.checkPossible(ctx, view, d); err != nil {
			return err
		}
		audit.Change(ctx, orNil(old, exists), d)
		return s.cluster.Store.PutStream(ctx, view, d)
	})
	if err != nil {
		return api.Stream{}, err
	}
	limited, cancel := context.WithTimeout(ctx, admin.ChangeTimeout)
	defer cancel()
	if _, err := s.engine.Ensure(limited, name); err != nil {
		return api.Stream{}, unavailable("the definition of stream %s is stored, but is not in effect yet: %v", name, err)
	}
	return s.Stream(ctx, name)
}

// checkPrecondition checks the request's precondition. The store rejects the write if the streams differ from the view by then.
func (s *Service) checkPrecondition(ctx context.Context, view raftstore.View, name string) error {
	etag := ""
	if d, isDefined := find(slices.Concat(s.definitions().file, view.Streams()), name); isDefined {
		etag = admin.ETag(view, d)
	}
	return admin.PreconditionOf(ctx).Check("stream "+name, etag)
}

func orNil(d Definition, exists bool) any {
	if exists {
		return d
	}
	return nil
}

// checkPossible returns an error if a valid definition conflicts with another one, or cannot take effect now.
func (s *Service) checkPossible(ctx context.Context, view raftstore.View, d Definition) error {
	inFiles, err := s.otherFileStreams(ctx, d.Name)
	if err != nil {
		return err
	}
	others, names := append(view.Streams(), inFiles...), map[string]bool{d.Name: true}
	for _, other := range others {
		names[other.Name] = true
	}
	if _, exists := view.Stream(d.Name); !exists && len(names) > engine.MaxStreams {
		return admin.Refuse(admin.LimitReached, "a cluster may have at most %d streams", engine.MaxStreams)
	}
	if err := checkBeside(d, others); err != nil {
		return admin.Refuse(admin.Overlap, "%v", err)
	}
	if err := s.Refresh(ctx); err != nil {
		return unavailable("streams cannot be changed at present: %v", err)
	}
	existing, err := s.Existing(ctx)
	if err != nil && !slices.ContainsFunc(existing, func(info engine.StreamInfo) bool { return info.Name == d.Name }) {
		return unavailable("stream %s cannot be created or changed until every node is up or has been adopted (see lacewing ctl cluster status); nothing has changed", d.Name)
	}
	return nil
}

// otherFileStreams returns the definitions in the configuration of all reachable nodes. It fails if one has the given name.
func (s *Service) otherFileStreams(ctx context.Context, name string) (all []Definition, err error) {
	files, err := askFiles.Ask(ctx, s.cluster, "", struct{}{})
	for _, f := range files {
		if _, found := find(f.Value, name); found {
			return nil, admin.Refuse(admin.ReadOnly, "stream %s is defined in the configuration file of node %s, so it is read-only: change the file and reload it", name, f.Node)
		}
		all = append(all, f.Value...)
	}
	return all, err
}

// change calls write with the current metadata until no other change interferes, and waits until the reachable nodes have
// applied the result.
func (s *Service) change(ctx context.Context, write func(raftstore.View) error) error {
	err := raftstore.ErrStreamsChanged
	for errors.Is(err, raftstore.ErrStreamsChanged) {
		if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
			return admin.StoreError(raftstore.ErrNoLeader)
		}
		err = write(s.cluster.Store.View())
	}
	if err != nil {
		return admin.FeatureError(err)
	}
	_, err = askRefresh.TellAll(ctx, s.cluster, struct{}{})
	return err
}

// DeleteStream deletes a stream's stored definition, and its messages unless keepMessages is set. If a file has a stream
// of that name too, it deletes only the stored definition.
func (s *Service) DeleteStream(ctx context.Context, name string, keepMessages bool) error {
	audit.Target(ctx, "stream "+name)
	err := s.change(ctx, func(view raftstore.View) error {
		old, isStored := view.Stream(name)
		_, err := s.otherFileStreams(ctx, name)
		switch {
		case err != nil && (!isStored || admin.KindOf(err) != admin.Conflict):
			return err
		case err != nil:
			keepMessages = true
		}
		if _, err := s.info(ctx, name); err != nil && !(isStored && (keepMessages || errors.Is(err, engine.ErrNoStream))) {
			return Translate(name, err)
		}
		if err := s.checkPrecondition(ctx, view, name); err != nil || !isStored {
			return err
		}
		audit.Change(ctx, old, nil)
		return s.cluster.Store.DeleteStream(ctx, view, name)
	})
	if err != nil || keepMessages {
		return err
	}
	if err := s.engine.Delete(ctx, name); err != nil && !errors.Is(err, engine.ErrNoStream) {
		return unavailable("the definition of stream %s is deleted, but its messages remain: %v; repeat the request", name, err)
	}
	return nil
}

// PurgeStream removes the messages before an offset, or all messages if before is nil.
func (s *Service) PurgeStream(ctx context.Context, name string, before *int64) (api.StreamPurged, error) {
	audit.Target(ctx, "stream "+name)
	end := uint64(math.MaxUint64)
	if before != nil {
		end = uint64(*before)
	}
	removed, err := s.engine.Purge(ctx, name, end)
	return api.StreamPurged{Removed: removed}, Translate(name, err)
}

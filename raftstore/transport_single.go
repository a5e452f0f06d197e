package raftstore

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// singleTransport is the transport of a node without peers. It receives nothing, and every call fails.
type singleTransport struct {
	addr  raft.ServerAddress
	calls chan raft.RPC
}

var errNoPeers = errors.New("this node has no peers")

func newSingleTransport(addr raft.ServerAddress) *singleTransport {
	return &singleTransport{addr: addr, calls: make(chan raft.RPC)}
}

// campaign makes raft start an election, unless stopped is closed first.
func (l *singleTransport) campaign(stopped <-chan struct{}) {
	response := make(chan raft.RPCResponse, 1)
	select {
	case l.calls <- raft.RPC{Command: campaignRequest(string(l.addr)), RespChan: response}:
	case <-stopped:
		return
	}
	select {
	case <-response:
	case <-stopped:
	}
}

// campaignRequest returns what a leader asks of its successor. Raft has no other way to start an election.
func campaignRequest(self string) *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: []byte(self)}
}

func (l *singleTransport) Consumer() <-chan raft.RPC     { return l.calls }
func (l *singleTransport) LocalAddr() raft.ServerAddress { return l.addr }
func (l *singleTransport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}
func (l *singleTransport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }
func (l *singleTransport) Close() error                           { return nil }
func (l *singleTransport) SetHeartbeatHandler(func(raft.RPC))     {}

func (l *singleTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, errNoPeers
}

func (l *singleTransport) AppendEntries(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error {
	return errNoPeers
}

func (l *singleTransport) RequestVote(raft.ServerID, raft.ServerAddress, *raft.RequestVoteRequest, *raft.RequestVoteResponse) error {
	return errNoPeers
}

func (l *singleTransport) RequestPreVote(raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse) error {
	return errNoPeers
}

func (l *singleTransport) InstallSnapshot(raft.ServerID, raft.ServerAddress, *raft.InstallSnapshotRequest, *raft.InstallSnapshotResponse, io.Reader) error {
	return errNoPeers
}

func (l *singleTransport) TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse) error {
	return errNoPeers
}

var _ Transport = (*singleTransport)(nil)

// Package peer has the parts that the programs load and sidecars share. README.md explains how they are tuned.
package peer

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
)

// Caches is like a MuxCache with a cache for each group and type, but creates each cache at its first use. Groups therefore share no
// lock, and a change does not compare the resources of other types. The group of a node is its cluster.
type Caches[C cache.Cache] struct {
	New func(url string) C
	all sync.Map
}

type key struct{ group, url string }

// Of returns the cache of a group and type.
func (c *Caches[C]) Of(group, url string) C {
	found, ok := c.all.Load(key{group, url})
	if !ok {
		found, _ = c.all.LoadOrStore(key{group, url}, c.New(url))
	}
	return found.(C)
}

func (c *Caches[C]) CreateWatch(r *cache.Request, sub cache.Subscription, out chan cache.Response) (func(), error) {
	return c.Of(r.GetNode().GetCluster(), r.GetTypeUrl()).CreateWatch(r, sub, out)
}

func (c *Caches[C]) CreateDeltaWatch(r *cache.DeltaRequest, sub cache.Subscription, out chan cache.DeltaResponse) (func(), error) {
	return c.Of(r.GetNode().GetCluster(), r.GetTypeUrl()).CreateDeltaWatch(r, sub, out)
}

func (c *Caches[C]) Fetch(ctx context.Context, r *cache.Request) (cache.Response, error) {
	return c.Of(r.GetNode().GetCluster(), r.GetTypeUrl()).Fetch(ctx, r)
}

// Snapshots has a SnapshotCache for each group and type.
type Snapshots struct{ Caches[cache.SnapshotCache] }

// NewSnapshots starts without snapshots, so requests wait for Publish.
func NewSnapshots() *Snapshots {
	return &Snapshots{Caches[cache.SnapshotCache]{New: func(string) cache.SnapshotCache { return NewSnapshotCache() }}}
}

// Publish replaces the resources of one type. A stream sends the types in the order of these calls.
func (s *Snapshots) Publish(group, version string, set *Set) {
	Check(s.Of(group, set.url).SetSnapshot(context.Background(), group, set.snapshot(version)))
}

// NewSnapshotCache is for one type, so it needs no ADS mode, which sorts the watches by type.
func NewSnapshotCache() cache.SnapshotCache {
	return cache.NewSnapshotCache(false, ByCluster{}, nil, cache.WithReuseUnchangedResources())
}

// ByCluster makes the cluster of a node its group.
type ByCluster struct{}

func (ByCluster) ID(node *core.Node) string { return node.GetCluster() }

// InParallel calls work for each number below count, on all cores.
func InParallel(count int, work func(int)) {
	var next atomic.Int64
	var workers sync.WaitGroup
	run := func() {
		for i := int(next.Add(1)) - 1; i < count; i = int(next.Add(1)) - 1 {
			work(i)
		}
	}
	for range min(count, runtime.GOMAXPROCS(0)) - 1 {
		workers.Go(run)
	}
	run()
	workers.Wait()
}

// A straightforward go-control-plane server, which rebuilds all resources and sets a new snapshot for each edit.
// Its arguments and commands are described in benches/plain/src/main.rs.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"

	"portolan-peer/internal/peer"
)

// group is the node.cluster of all proxies.
const group = "group-0"

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: server SERVICES DIRECTORY [reuse] [varying]")
	}
	services := newServices(peer.Must(strconv.Atoi(os.Args[1])))
	translator := gateway{
		certificateChain: peer.Must(os.ReadFile(filepath.Join(os.Args[2], "chain.pem"))),
		privateKey:       peer.Must(os.ReadFile(filepath.Join(os.Args[2], "key.pem"))),
	}
	snapshots := cache.NewSnapshotCache(false, peer.ByCluster{}, nil)
	for _, variant := range os.Args[3:] {
		switch variant {
		case "reuse":
			snapshots = cache.NewSnapshotCache(false, peer.ByCluster{}, nil, cache.WithReuseUnchangedResources())
		case "varying":
			translator.isVarying = true
		default:
			log.Fatal("unknown variant: ", variant)
		}
	}
	peer.Serve("127.0.0.1:0", "", snapshots)

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		kind, number, _ := strings.Cut(lines.Text(), " ")
		services = edit(services, kind, peer.Must(strconv.Atoi(number)))
		snapshot := peer.Must(cache.NewSnapshot(number, translator.translate(services)))
		peer.Check(snapshot.Consistent())
		peer.Check(snapshots.SetSnapshot(context.Background(), group, snapshot))
		fmt.Println(number)
	}
}

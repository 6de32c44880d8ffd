// Holds one go-zookeeper/zk lock per session. See tests/faults/degraded/real/drivers.rs for the protocol.
//
// It is built in the module of drivers/go.
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

// startingAt is the default host provider, advanced so that it starts with a given server.
type startingAt struct {
	zk.HostProvider
	first string
}

func (hosts startingAt) Init(servers []string) error {
	if err := hosts.HostProvider.Init(servers); err != nil {
		return err
	}
	for server := ""; server != hosts.first; {
		server, _ = hosts.Next()
	}
	for range servers[1:] {
		hosts.Next()
	}
	hosts.Connected()
	return nil
}

func report(id string, events ...string) {
	now := time.Now().UnixMilli()
	for _, event := range events {
		fmt.Println("@", now, id, event)
	}
}

func acquire(id string, timeoutMs string, servers []string) error {
	timeout, err := time.ParseDuration(timeoutMs + "ms")
	if err != nil {
		return err
	}
	var hasLocked int32
	// The lock has no callback, so its holder follows the connection state.
	events := map[zk.State][]string{
		zk.StateHasSession:   {"connected", "acquired"},
		zk.StateDisconnected: {"disconnected", "lost"},
		zk.StateExpired:      {"ended"},
	}
	onEvent := func(event zk.Event) {
		if event.Type == zk.EventSession && atomic.LoadInt32(&hasLocked) == 1 {
			report(id, events[event.State]...)
		}
	}
	client, _, err := zk.Connect(servers, timeout, zk.WithEventCallback(onEvent),
		zk.WithHostProvider(startingAt{zk.NewDNSHostProvider(), servers[0]}),
		zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		return err
	}
	acl := zk.WorldACL(zk.PermAll)
	if _, err := client.Create("/sessions/"+id, nil, zk.FlagEphemeral, acl); err != nil {
		return err
	}
	if err := zk.NewLock(client, "/locks/"+id, acl).Lock(); err != nil {
		return err
	}
	atomic.StoreInt32(&hasLocked, 1)
	report(id, "acquired")
	return nil
}

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch words := strings.Fields(input.Text()); words[0] {
		case "open":
			go func() {
				if err := acquire(words[1], words[2], strings.Split(words[3], ",")); err != nil {
					log.Print(err)
					report(words[1], "ended")
				}
			}()
		case "touch":
			// This client pings at fixed intervals from its handshake, whatever else it sends.
		default:
			log.Fatalf("unknown command %q", words[0])
		}
	}
}

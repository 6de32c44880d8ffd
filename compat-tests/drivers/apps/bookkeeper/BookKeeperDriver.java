import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.bookkeeper.client.BookKeeper;
import org.apache.bookkeeper.client.BookKeeper.DigestType;
import org.apache.bookkeeper.client.BookKeeperAdmin;
import org.apache.bookkeeper.client.LedgerHandle;
import org.apache.bookkeeper.conf.ClientConfiguration;

/** Writes ledgers, each on two of three bookies. The leader is the auditor, which has lost copies replaced. */
final class BookKeeperDriver extends Driver {
    private static final byte[] PASSWORD = {};

    /** The ids of ledgers by their only entry. */
    private final Map<String, Long> ledgers = new ConcurrentHashMap<>();
    private BookKeeper client;
    private BookKeeperAdmin admin;

    @Override
    void connect() throws Exception {
        ClientConfiguration configuration = new ClientConfiguration().setZkTimeout(SESSION_MS);
        configuration.setMetadataServiceUri("zk+hierarchical://" + SERVERS + "/ledgers");
        client = new BookKeeper(configuration);
        admin = new BookKeeperAdmin(configuration);
    }

    @Override
    void whole() throws Exception {
        var bookies = admin.getAvailableBookies();
        require(bookies.size() == 3, bookies);
    }

    private LedgerHandle write(String entry) throws Exception {
        LedgerHandle ledger = client.createLedger(2, 2, DigestType.CRC32, PASSWORD);
        ledger.addEntry(entry.getBytes());
        return ledger;
    }

    @Override
    void work(int number) throws Exception {
        LedgerHandle ledger = write(String.valueOf(number));
        ledger.close();
        ledgers.put(String.valueOf(number), ledger.getId());
    }

    @Override
    String change(String name) throws Exception {
        long id = write(name).getId();
        client.openLedger(id, DigestType.CRC32, PASSWORD).close();
        ledgers.put(name, id);
        return "a reader recovers a ledger that its writer has left open";
    }

    @Override
    String leader() throws Exception {
        return nameIn(admin.getCurrentAuditor());
    }

    @Override
    void replaced(String name) throws Exception {
        super.replaced(name);
        for (long id : ledgers.values()) {
            String bookies = client.getLedgerMetadata(id).get().getAllEnsembles().toString();
            require(!bookies.contains(address(name)), "ledger " + id + " is on " + bookies);
        }
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        for (var written : ledgers.entrySet()) {
            try (LedgerHandle ledger = client.openLedger(written.getValue(), DigestType.CRC32, PASSWORD)) {
                check(new String(ledger.readLastEntry().getEntry()).equals(written.getKey()), written);
            }
        }
        return "ledgers";
    }
}

import java.util.ArrayList;
import java.util.EnumSet;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.ClusterMetrics;
import org.apache.hadoop.hbase.ClusterMetrics.Option;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.ResultScanner;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptor;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;

/** Puts rows into four regions, and makes tables. */
final class HBaseDriver extends Driver {
    private static final TableName LOAD = TableName.valueOf("load");
    private static final byte[] FAMILY = Bytes.toBytes("f");
    private Connection connection;
    private Admin admin;

    @Override
    void connect() throws Exception {
        Configuration configuration = HBaseConfiguration.create();
        // Later attempts come many seconds apart, which would count as a stall.
        configuration.setInt("hbase.client.retries.number", 3);
        connection = ConnectionFactory.createConnection(configuration);
        admin = connection.getAdmin();
    }

    @Override
    void whole() throws Exception {
        ClusterMetrics cluster = admin.getClusterMetrics(EnumSet.of(Option.SERVERS_NAME, Option.BACKUP_MASTERS));
        require(cluster.getServersName().size() == 2 && cluster.getBackupMasterNames().size() == 1, cluster);
    }

    private static TableDescriptor describe(TableName name) {
        return TableDescriptorBuilder.newBuilder(name).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build();
    }

    @Override
    void prepare() throws Exception {
        if (!admin.tableExists(LOAD)) {
            admin.createTable(describe(LOAD), new byte[][] {{'1'}, {'2'}, {'3'}});
        }
    }

    @Override
    void work(int number) throws Exception {
        try (Table table = connection.getTable(LOAD)) {
            table.put(new Put(Bytes.toBytes(number % 4 + "-" + number)).addColumn(FAMILY, null, Bytes.toBytes(number)));
        }
    }

    @Override
    String change(String name) throws Exception {
        admin.createTable(describe(TableName.valueOf(name)));
        return "a table is made";
    }

    @Override
    String leader() throws Exception {
        return nameIn(admin.getMaster().getAddress());
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        List<Integer> rows = new ArrayList<>();
        try (Table table = connection.getTable(LOAD); ResultScanner scanner = table.getScanner(FAMILY)) {
            scanner.forEach(row -> rows.add(Bytes.toInt(row.value())));
        }
        requireAll(works, rows);
        for (String name : changes) {
            require(admin.isTableAvailable(TableName.valueOf(name)), "no table " + name);
        }
        return "rows";
    }
}

<solr>
  <metrics enabled="false"/>
  <solrcloud>
    <str name="host">127.0.0.1</str>
    <int name="hostPort">{{port}}</int>
    <str name="hostContext">solr</str>
    <str name="zkHost">{{servers}}</str>
    <int name="zkClientTimeout">{{session}}</int>
    <str name="zkACLProvider">${zkACLProvider:org.apache.solr.common.cloud.DefaultZkACLProvider}</str>
  </solrcloud>
</solr>

<schema name="numbers" version="1.7">
  <uniqueKey>id</uniqueKey>
  <field name="id" type="text"/>
  <field name="_version_" type="number"/>
  <fieldType name="text" class="solr.StrField"/>
  <fieldType name="number" class="solr.LongPointField"/>
</schema>

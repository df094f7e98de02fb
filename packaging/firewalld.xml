<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>cman</short>
  <description>The cluster manager cman: heartbeats and messages between the nodes, and invitations of new nodes.</description>
  <port protocol="udp" port="5404-5405"/>
  <port protocol="tcp" port="5405-5420"/>
  <protocol value="igmp"/>
</service>
